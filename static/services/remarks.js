// Puts into words what the services have made of a key or of a save. Pure functions.
//
// A key is blamed only if a record lists it in `refused_keys` or `unknown_keys`. `lacks` also has
// the good keys, and `reason` is prose. Programs of 0.17 and `cloudctl run` list no keys, so we
// show their state and their reason.

import { count } from "../text.js";
import { servicesIn } from "./overview.js";
import { labelOf, reasonOf, shortened } from "./wording.js";

/** @import { Instance, Service } from "./overview.js" */
/** @import { InstanceRecord, Item } from "./records.js" */

/**
 * @typedef {object} Remark
 * @property {"bad" | "warn" | "none" | "ok"} level
 * @property {string} text
 * @property {string} [detail]
 * @property {boolean} [isPending] Whether the service has yet to respond to the save.
 */

/**
 * @typedef {object} Save
 * @property {string[]} keys The keys that were written or deleted.
 * @property {string} [prefix] Set if `keys` is incomplete. Any key with this prefix may have changed.
 * @property {number} revision
 * @property {string} [folder] Set unless one key was saved in its own panel. Remarks then name the
 *   keys, without this prefix.
 * @property {boolean} [expires] Whether the key has a TTL or a lease, or is a lock.
 */

/** How many keys or services one sentence names. */
const MAX_NAMED = 3;

/** In these states, an instance's record no longer tells what a running program does. */
const STATES_WITHOUT_NEWS = ["stopped", "silent"];

/**
 * Returns the lasting marks of a key: which services refuse it, or have no field for it.
 * @param {Service[]} services
 * @param {{key: string, revision?: number}} item A key that does not exist has no revision.
 * @returns {Remark[]}
 */
export function marksOf(services, { key, revision = 0 }) {
  /** @type {Remark[]} */
  const marks = [];
  const readers = services.filter((service) => reads(service, key));
  const ignoring = [];
  let detail = "";
  for (const service of readers) {
    const records = recordsSince(service, revision);
    const reason = refusalsIn(records).get(key);
    if (reason !== undefined) marks.push({ level: "bad", text: refusalText(service, "this", reason) });
    if (ignores(records, key)) {
      ignoring.push(shortened(service.name));
      detail ||= hintsFor(records, [key]);
    }
  }
  if (ignoring.length > 0) {
    // Services often share a folder, and each takes only some of its keys.
    const level = ignoring.length === readers.length ? "warn" : "none";
    marks.push({ level, text: `No field of ${listOf(ignoring)} takes this key.`, detail });
  }
  return marks;
}

/**
 * Returns what the services that read the saved keys have made of them so far.
 * @param {Item[]} items The records of all services.
 * @param {Save} written
 * @returns {Remark[]}
 */
export function remarksOn(items, written) {
  const services = servicesIn(items, written.revision);
  const save = { ...written, keys: keysOf(written, services) };
  /** @param {string} key */
  const isIgnoredByAll = (key) =>
    services.every((service) => !reads(service, key) || ignores(recordsSince(service, save.revision), key));
  return services.flatMap((service) => {
    const keys = save.keys.filter((key) => reads(service, key));
    if (keys.length === 0) return [];
    const records = recordsSince(service, save.revision);
    const ignored = keys.filter((key) => ignores(records, key));
    const taken = keys.filter((key) => !ignored.includes(key));
    const remarks = failuresOf(service, save);
    if (save.expires) {
      remarks.push({ level: "warn", text: `${shortened(service.name)} ignores this key, because it expires.` });
    } else if (remarks.length === 0 && taken.length > 0) {
      remarks.push(progressOf(service, taken, save));
    }
    if (ignored.length > 0) {
      const what = save.folder === undefined ? "this key" : listOf(ignored.map((key) => nameOf(key, save)));
      remarks.push({
        level: ignored.some(isIgnoredByAll) ? "warn" : "none",
        text: `No field of ${shortened(service.name)} takes ${what}.`,
        detail: hintsFor(records, ignored),
      });
    }
    return remarks;
  });
}

/**
 * Returns the keys of a save. If some are unknown, the prefixes and the refused keys that the
 * services name under its prefix stand for them.
 * @param {Save} save
 * @param {Service[]} services
 */
function keysOf({ keys, prefix }, services) {
  if (prefix === undefined) return keys;
  const records = services.flatMap(({ instances }) => instances.flatMap(({ record }) => record ?? []));
  const named = records.flatMap((record) => [...record.prefixes, ...record.refused_keys]);
  return [...new Set([...keys, prefix, ...named.filter((name) => name.startsWith(prefix))])];
}

/**
 * @param {Service} service
 * @param {string} key
 */
function reads({ instances }, key) {
  const running = instances.filter(({ result }) => result !== "empty");
  return running.some(({ record }) => record?.prefixes.some((prefix) => key.startsWith(prefix)));
}

/**
 * Returns the records of the running instances that know of a revision. The other records may be
 * about an earlier value.
 * @param {Service} service
 * @param {number} revision
 */
function recordsSince({ instances }, revision) {
  return instances
    .filter(({ state }) => !STATES_WITHOUT_NEWS.includes(state))
    .flatMap(({ record }) => (record !== null && record.checked_revision >= revision ? [record] : []));
}

/**
 * Returns the keys that these records blame, each with its reason.
 * @param {InstanceRecord[]} records
 * @returns {Map<string, string>}
 */
function refusalsIn(records) {
  const reasons = new Map();
  for (const record of records) {
    record.refused_keys.forEach((key, index) => reasons.set(key, record.refused_reasons[index] ?? ""));
  }
  return reasons;
}

/**
 * A program with `refuse_unknown` lists a key twice. It does not ignore that key.
 * @param {InstanceRecord[]} records
 * @param {string} key
 */
function ignores(records, key) {
  return records.some((record) => record.unknown_keys.includes(key) && !record.refused_keys.includes(key));
}

/**
 * Returns a program's own hints, such as a name's likely spelling, if they mention one of the keys.
 * @param {InstanceRecord[]} records
 * @param {string[]} keys
 */
function hintsFor(records, keys) {
  return shortened(records.find(({ warning }) => keys.some((key) => warning.includes(key)))?.warning ?? "");
}

/**
 * @param {Service} service
 * @param {string} what
 * @param {string} reason
 */
function refusalText({ name }, what, reason) {
  return `${shortened(name)} has refused ${what}${reason === "" ? "." : `: ${shortened(reason)}`}`;
}

/**
 * Empty unless an instance has failed or is down although it knows of the save.
 * @param {Service} service
 * @param {Save} save
 * @returns {Remark[]}
 */
function failuresOf(service, save) {
  const records = recordsSince(service, save.revision);
  const refusals = [...refusalsIn(records)];
  const own = refusals.filter(([key]) => save.keys.includes(key));
  if (own.length > 0) {
    return own.map(([key, reason]) => {
      const what = save.folder === undefined ? "this" : nameOf(key, save);
      return { level: "bad", text: refusalText(service, what, reason) };
    });
  }
  if (refusals.length > 0) {
    const others = listOf(refusals.map(([key]) => nameOf(key, save)));
    const text = refusalText(service, others, refusals.length === 1 ? refusals[0][1] : "");
    const isHeldUp = records.some((record) => record.refused_keys.length > 0 && record.revision < save.revision);
    const detail = isHeldUp ? "Your change has to wait until that is corrected." : "That happened after your change.";
    return [{ level: "bad", text, detail }];
  }
  const failed = service.instances.filter(({ result, state }) => result === "failed" || state === "down");
  if (failed.length === 0) return [];
  const label = labelOf(failed[0]);
  const alike = failed.filter((instance) => labelOf(instance) === label);
  const text = `${shortened(service.name)} reports “${label}” ${shareOf(alike, service)}.`;
  return [{ level: "bad", text, detail: reasonOf(failed[0]) }];
}

/**
 * @param {Service} service
 * @param {string[]} keys The saved keys that the service reads.
 * @param {Save} save
 * @returns {Remark}
 */
function progressOf(service, keys, save) {
  const name = shortened(service.name);
  const share = shareOf(service.instances.filter(({ result }) => result === "done"), service);
  if (service.result === "done") {
    const later = listOf(laterPrefixes(service, keys).map((prefix) => `“${shortened(prefix)}”`));
    const what = save.folder === undefined ? "this key" : "what you saved";
    const detail = later && `It also reads ${later}, which may override ${what}.`;
    return { level: "ok", text: `${name} is up to date ${share}.`, detail };
  }
  const labels = service.instances
    .filter(({ result, state }) => result === "pending" && state !== "unconfirmed")
    .map(labelOf);
  const counts = Array.from(Map.groupBy(labels, String), ([label, alike]) => `${count(alike.length)} ${label}`);
  const detail = counts.length > 0 ? `Instances: ${counts.join(", ")}.` : "";
  return { level: "none", text: `Waiting for ${name} ${share}…`, detail, isPending: true };
}

/**
 * Returns the prefixes that a service reads after that of one of the keys.
 * @param {Service} service
 * @param {string[]} keys
 */
function laterPrefixes(service, keys) {
  /** @type {Set<string>} */
  const later = new Set();
  for (const { prefixes } of recordsSince(service, 0)) {
    for (const key of keys) {
      // These prefixes all begin alike, so the longest one sorts last.
      const longest = prefixes.filter((prefix) => key.startsWith(prefix)).sort().at(-1);
      if (longest === undefined) continue;
      for (const prefix of prefixes.slice(prefixes.lastIndexOf(longest) + 1)) later.add(prefix);
    }
  }
  return [...later];
}

/**
 * Returns a text such as "(2 of 3)". Stopped instances do not count.
 * @param {Instance[]} some
 * @param {Service} service
 */
function shareOf(some, { instances }) {
  const running = instances.filter(({ result }) => result !== "empty");
  return `(${count(some.length)} of ${count(running.length)})`;
}

/**
 * Returns a key's name in quotes, as the saved folder's table shows it.
 * @param {string} key
 * @param {Save} save
 */
function nameOf(key, { folder = "" }) {
  const name = key.startsWith(folder) ? key.slice(folder.length) : key;
  return `“${shortened(name || key)}”`;
}

/** @param {string[]} names */
function listOf(names) {
  const named = names.slice(0, MAX_NAMED);
  if (names.length > MAX_NAMED) named.push(`${count(names.length - MAX_NAMED)} more`);
  return named.length < 2 ? named.join("") : `${named.slice(0, -1).join(", ")} and ${named.at(-1)}`;
}
