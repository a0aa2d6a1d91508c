// Remembers the instances that have not confirmed a save, so that a save cannot turn green because one has vanished.
//
// A Python program has no registration. If it is frozen or cut off, its record expires, and nothing is left of it.

import { now } from "./clock.js";
import { mayReadService } from "./listing.js";
import { isRunning } from "./overview.js";
import { RECORD_TTL_S } from "./records.js";
import { readsSave } from "./remarks.js";
import { listOf, shortened } from "./wording.js";

/** @import { Instance, Service } from "./overview.js" */
/** @import { Remark, Save } from "./remarks.js" */

/** A follower learns of a write after the leader, so it can report a TTL that is a little too long. */
const TTL_ERROR_MS = 2000;

export class VanishedInstances {
  #save;
  /**
   * The instances that have yet to confirm the save. `expiresAt` is the earliest time at which the record can expire.
   * @type {Map<string, {service: string, name: string, expiresAt: number, hasVanished: boolean}>}
   */
  #awaited = new Map();
  /** @type {Set<string>} */
  #confirmed = new Set();

  /** @param {Save} save */
  constructor(save) {
    this.#save = save;
  }

  /**
   * @param {Service[]} services
   * @param {number} readAt When their read began.
   */
  update(services, readAt) {
    for (const [id, awaited] of this.#awaited) {
      if (!mayReadService(awaited.service)) continue;
      // A record that disappears before it can have expired was deleted by an orderly stop.
      if (now() < awaited.expiresAt) this.#awaited.delete(id);
      else awaited.hasVanished = true;
    }
    for (const service of services) {
      for (const instance of service.instances) this.#note(service, instance, readAt);
    }
  }

  /**
   * @param {Service} service
   * @param {Instance} instance
   * @param {number} readAt
   */
  #note(service, instance, readAt) {
    const { name, record, ageS } = instance;
    const id = JSON.stringify([service.name, name]);
    this.#awaited.delete(id);
    if (instance.isRegistered || !isRunning(instance) || !readsSave({ ...service, instances: [instance] }, this.#save)) return;
    if (record?.state === "current" && record.checked_revision >= this.#save.revision) this.#confirmed.add(id);
    if (this.#confirmed.has(id)) return;
    const expiresAt = readAt + (RECORD_TTL_S - ageS) * 1000 - TTL_ERROR_MS;
    this.#awaited.set(id, { service: service.name, name, expiresAt, hasVanished: false });
  }

  /**
   * Returns a note that names the vanished instances of a service, or no note.
   * @param {string} service
   * @returns {Remark[]}
   */
  notesOn(service) {
    const names = [...this.#awaited.values()].filter((each) => each.service === service && each.hasVanished).map(({ name }) => shortened(name));
    if (names.length === 0) return [];
    const text = `${shortened(service)}: ${listOf(names)} stopped reporting without confirming this save.`;
    return [{ level: "none", text, detail: `${names.length === 1 ? "It" : "They"} may have ended, or may be frozen or cut off.` }];
  }
}
