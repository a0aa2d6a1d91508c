// Keeps the remarks on one save up to date, from just before that save until the page drops them.

import { isRequestError, onWriteBegin } from "../api.js";
import { LaterChanges } from "./later-changes.js";
import { listRecords } from "./listing.js";
import { servicesIn } from "./overview.js";
import { ReadersOfSave } from "./readers.js";
import { remarksOn } from "./remarks.js";
import { knownRecords, onServices } from "./view.js";

/** @import { Service } from "./overview.js" */
/** @import { Readers } from "./readers.js" */
/** @import { Item } from "./records.js" */
/** @import { Remark, Save } from "./remarks.js" */

/** @type {Remark} */
const UNREAD = {
  level: "none",
  text: "The services cannot be read just now, so their state is unknown.",
  isPending: true,
};

/**
 * The result of the last regular read that has succeeded.
 * @type {Item[]}
 */
let lastRecords = [];
/**
 * The records at the start of the last write. The regular reads are seconds apart, so they can miss
 * an instance that has just started or stopped. The write does not wait for this read.
 * @type {Promise<Item[]>}
 */
let recordsBeforeWrite = Promise.resolve([]);
/**
 * For each service, its readers of the last save that concerned it.
 * @type {Map<string, Readers>}
 */
const lastReaders = new Map();

export function startSaveOutcomes() {
  onServices(() => {
    lastRecords = knownRecords() ?? lastRecords;
  });
  onWriteBegin(() => {
    recordsBeforeWrite = listRecords({ isStale: true }).catch((error) => {
      if (!isRequestError(error)) throw error;
      return lastRecords;
    });
  });
}

export class SaveOutcome {
  #savedAt = performance.now();
  #laterChanges;
  /** @type {ReadersOfSave | null} */
  #readers = null;
  /** What the instances said when we last looked for later changes. */
  #checkedStates = "";
  #isUpdating = false;

  /** @param {Save} save The last write of the page. */
  constructor(save) {
    this.save = save;
    this.remarks = remarksOn(lastRecords, save);
    this.#laterChanges = new LaterChanges(save);
  }

  /** Notes who read the keys when they were saved. Until this has ended, `update` does nothing. */
  async begin() {
    const records = await recordsBeforeWrite;
    this.#readers = new ReadersOfSave(this.save, servicesIn(records, this.save.revision), lastReaders);
    for (const [name, readers] of this.#readers.byService) lastReaders.set(name, readers);
    this.remarks = remarksOn(records, this.save, this.#readers.byService);
  }

  /** Call this after each read of the records. */
  async update() {
    const records = knownRecords();
    if (this.#readers === null || this.#isUpdating) return;
    if (records === null) return this.#withdrawGoodNews();
    const services = servicesIn(records, this.save.revision);
    this.#readers.update(services, performance.now() - this.#savedAt);
    this.#isUpdating = true;
    const isChecked = await this.#checkLaterChanges(services, this.#readers);
    this.#isUpdating = false;
    this.remarks = remarksOn(records, this.save, this.#readers.byService, this.#laterChanges.keys);
    if (!isChecked) this.#withdrawGoodNews();
  }

  /**
   * Returns false if the keys cannot be listed.
   * A running instance reports each change of its keys, so there is no need to look in between.
   * @param {Service[]} services
   * @param {ReadersOfSave} readers
   */
  async #checkLaterChanges(services, { byService }) {
    const all = [...byService.values()];
    const instances = services.flatMap((service) => (byService.has(service.name) ? service.instances : []));
    const states = JSON.stringify(instances.map(({ name, state, record }) => [name, state, record?.newest_revision]));
    if (states === this.#checkedStates && all.every(({ lost }) => lost === 0)) return true;
    try {
      await this.#laterChanges.check(all.flatMap(({ prefixes }) => [...prefixes]));
    } catch (error) {
      if (!isRequestError(error)) throw error;
      return false;
    }
    this.#checkedStates = states;
    return true;
  }

  #withdrawGoodNews() {
    if (this.remarks.length === 0) return;
    this.remarks = [...this.remarks.filter(({ level }) => level === "bad" || level === "warn"), UNREAD];
  }
}
