// Remembers which instances read the keys of a save, and which of them have stopped since. No I/O.
//
// An instance that has died of a value has no record in which it could say so. Instances get a new
// name at each start, so we cannot tell which one replaces which, and only count them.

import { hasFailed } from "./overview.js";
import { warningsIn } from "./records.js";

/** @import { Instance, Service } from "./overview.js" */
/** @import { Save } from "./remarks.js" */

/**
 * What we remember of one instance.
 * @typedef {object} Reader
 * @property {number} firstRead The number of the read of the records that first showed it.
 * @property {boolean} wasCurrent Whether it has run with the save.
 * @property {boolean} hasStopped
 * @property {boolean} mayBeRolling Whether all its records have fitted `cloudctl run --rolling`.
 * @property {Instance | null} failure The instance as it last was, if it had failed with the save.
 */

/** A later stop is unlikely to be caused by the save. */
const COUNT_STOPS_MS = 120_000;
/** A running instance writes its record every 10 s. */
const OVERDUE_AFTER_S = 15;

/** The instances of one service that read a saved key. */
export class Readers {
  /** @type {Map<string, Reader>} */
  byName = new Map();
  /**
   * The warnings that the service already had before the save.
   * @type {Set<string>}
   */
  earlierWarnings = new Set();
  /** How many instances there were at first. */
  total = 0;
  /** How many of them have stopped, and have no lasting replacement. */
  lost = 0;
  #reads = 0;
  /** Whether a loss has outlasted COUNT_STOPS_MS. We then go on counting the stops of replacements. */
  #isLossLasting = false;

  /** @param {Iterable<string>} prefixes The prefixes that the service is already known to read. */
  constructor(prefixes = []) {
    this.prefixes = new Set(prefixes);
  }

  /**
   * Takes the result of a read of the records.
   * @param {Instance[]} reporting The instances that have neither stopped nor fallen silent.
   * @param {Set<string>} listedNames The instances that have a record, even if they do not run.
   * @param {boolean} countsStops
   */
  update(reporting, listedNames, countsStops) {
    const running = reporting.filter((instance) => this.#seemsAlive(instance));
    if (this.#reads === 0) this.total = running.length;
    if (this.total === 0) return;
    this.#isLossLasting ||= !countsStops && this.lost > 0;
    for (const instance of running) this.#see(instance);
    const names = new Set(running.map(({ name }) => name));
    for (const [name, reader] of this.byName) {
      const hasPassed = reader.mayBeRolling && !reader.hasStopped && !listedNames.has(name);
      if (hasPassed) {
        reader.wasCurrent = true;
        reader.failure = null;
        continue;
      }
      const isCounted = countsStops || reader.failure !== null || (this.#isLossLasting && reader.firstRead > 0);
      if (isCounted && !names.has(name)) reader.hasStopped = true;
    }
    this.#reads += 1;
    this.lost = this.#countLost();
    if (this.lost === 0) this.#forgetReplacedFailures();
  }

  /** Returns the instances that failed with the save and then stopped, as they last were. */
  stoppedFailures() {
    return [...this.byName.values()].flatMap(({ hasStopped, failure }) => (hasStopped && failure) || []);
  }

  /**
   * A killed program leaves its record behind, after a deploy or in a crash loop. So an overdue
   * record counts only for an instance that we know to have run at the time of the save.
   * @param {Instance} instance
   */
  #seemsAlive({ name, ageS }) {
    return ageS < OVERDUE_AFTER_S || this.byName.get(name)?.firstRead === 0;
  }

  /** @param {Instance} instance */
  #see(instance) {
    const reader = this.byName.get(instance.name) ?? {
      firstRead: this.#reads,
      wasCurrent: false,
      hasStopped: false,
      mayBeRolling: true,
      failure: null,
    };
    reader.hasStopped = false; // A silent instance may only have been cut off.
    reader.mayBeRolling &&= fitsRolling(instance);
    reader.wasCurrent ||= instance.result === "done";
    if (instance.state !== "unconfirmed") reader.failure = hasFailed(instance) ? instance : null;
    this.byName.set(instance.name, reader);
    for (const prefix of instance.record?.prefixes ?? []) this.prefixes.add(prefix);
  }

  #countLost() {
    const readers = [...this.byName.values()];
    const stopped = readers.filter(({ firstRead, hasStopped }) => firstRead === 0 && hasStopped).length;
    const replacements = readers.filter(({ firstRead, wasCurrent }) => firstRead > 0 && wasCurrent);
    const stoppedAgain = replacements.filter(({ hasStopped }) => hasStopped).length;
    const unreplaced = stopped - (replacements.length - stoppedAgain);
    // In a crash loop, each new instance is current for a moment. That must not make up for the loss.
    return Math.min(stopped, Math.max(unreplaced, stoppedAgain));
  }

  /** A newer instance that runs with the save shows that the failure is over, as after a deploy. */
  #forgetReplacedFailures() {
    const readers = [...this.byName.values()];
    const newest = readers.findLast(({ wasCurrent, hasStopped, failure }) => wasCurrent && !hasStopped && !failure);
    for (const reader of readers) {
      if (reader.hasStopped && newest !== undefined && reader.firstRead < newest.firstRead) reader.failure = null;
    }
  }
}

/**
 * With `--rolling`, an instance never reports that it is current. It deletes its record instead.
 * @param {Instance} instance
 */
function fitsRolling({ record }) {
  return record !== null && record.newest_id !== "" && record.state !== "current" && !record.has_ended;
}

/** The readers of one save, for each service. */
export class ReadersOfSave {
  /** @type {Map<string, Readers>} */
  byService = new Map();
  #save;
  #lastReadMs = 0;

  /**
   * @param {Save} save
   * @param {Service[]} services As they were just before the save, judged against its revision.
   * @param {Map<string, Readers>} earlier The readers of earlier saves. If a service has died of
   *   one of those, this save is probably meant to bring it back.
   */
  constructor(save, services, earlier) {
    this.#save = save;
    for (const [name, { lost, total, prefixes }] of earlier) {
      const isAway = lost > 0 || total === 0;
      if (isAway && this.#concerns([...prefixes])) this.byService.set(name, new Readers(prefixes));
    }
    this.update(services, 0);
    for (const { name, instances } of services) {
      for (const { record } of instances) {
        if (record === null || record.newest_revision >= save.revision) continue;
        for (const warning of warningsIn(record)) this.byService.get(name)?.earlierWarnings.add(warning);
      }
    }
  }

  /**
   * Takes the result of a read of the records.
   * @param {Service[]} services Judged against the revision of the save.
   * @param {number} sinceSaveMs
   */
  update(services, sinceSaveMs) {
    // A hidden tab does not read. A stop may then have happened at any time since the last read.
    const countsStops = this.#lastReadMs < COUNT_STOPS_MS;
    this.#lastReadMs = sinceSaveMs;
    const runningByService = new Map(
      services.map(({ name, instances }) => [name, instances.filter((instance) => this.#isRunningReader(instance))]),
    );
    for (const [name, running] of runningByService) {
      if (running.length > 0 && !this.byService.has(name)) this.byService.set(name, new Readers());
    }
    for (const [name, readers] of this.byService) {
      const listed = services.find((service) => service.name === name)?.instances ?? [];
      readers.update(runningByService.get(name) ?? [], new Set(listed.map((instance) => instance.name)), countsStops);
    }
  }

  /** @param {Instance} instance */
  #isRunningReader({ state, record }) {
    if (record === null || state === "stopped" || state === "silent") return false;
    const hadEnded = record.has_ended && record.checked_revision < this.#save.revision;
    return !hadEnded && this.#concerns(record.prefixes);
  }

  /** @param {string[]} prefixes */
  #concerns(prefixes) {
    const { keys, prefix: savedPrefix } = this.#save;
    if (prefixes.some((prefix) => keys.some((key) => key.startsWith(prefix)))) return true;
    if (savedPrefix === undefined) return false;
    return prefixes.some((prefix) => prefix.startsWith(savedPrefix) || savedPrefix.startsWith(prefix));
  }
}
