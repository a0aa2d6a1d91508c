// Works out which changes the card of a failed service lists. It never says which one was bad. Pure functions.
//
// The rules are those of minicloud/cli/rollout/changes.py, which gives their reasons.
// tests/support/service_examples.json tests both.

import { compareKeys } from "../keys/names.js";
import { fatalCrashes, hasCrashed, hasFailed, isRunning, isUpToDate, lastCrashOf, runningRecords } from "./overview.js";

/** @import { Instance, Service } from "./overview.js" */
/** @import { Crash } from "./records.js" */

/**
 * What to read from the history. `since` is 0 if it is unknown when the service's settings last worked.
 * @typedef {{prefixes: string[], since: number}} Query
 */

/**
 * One change of a key, as GET /history lists it.
 * @typedef {object} Version
 * @property {string} key
 * @property {number} revision
 * @property {"put" | "delete" | "expiring"} kind
 * @property {"put" | "absent" | "unknown"} previous_kind
 * @property {string | null} time
 * @property {string | null} by
 * @property {string | null} note
 */

/** @typedef {{versions: Version[], next_cursor: string | null, complete_since: number}} Page The newest version comes first. */

/**
 * What one revision has done under one prefix.
 * @typedef {object} Change
 * @property {number} revision
 * @property {string} prefix
 * @property {Page} page That of the prefix.
 * @property {Version[]} versions Without the keys that belong to a longer prefix.
 */

/**
 * @typedef {object} Row
 * @property {number} revision
 * @property {string} prefix
 * @property {Version[]} shown The versions of the first few keys.
 * @property {number} moreKeys
 * @property {boolean} isCut Whether the page ends within this revision, which may thus have even more keys.
 * @property {number} laterRevision The last revision that has changed one of its keys again, or 0.
 * @property {string[]} lost The keys whose earlier value the history has lost.
 * @property {boolean} canUndo
 * @property {string[]} restorable The shown keys that can get their earlier value one at a time.
 * @property {{name: string, isUpToDate: boolean}[]} readers The other services that an undo would affect.
 * @property {number | null} beforeCrashS
 */

/** The number of rows before and after those that are only counted. */
export const FIRST_ROWS = 5;
const LAST_ROWS = 3;
const SHOWN_KEYS = 3;

/**
 * Returns null if nothing is wrong with the service.
 * @param {Service} service
 * @returns {Query | null}
 */
export function queryOf(service) {
  if (!service.needsAttention) return null;
  const troubled = [...service.instances.filter(hasFailed), ...fatalCrashes(service)];
  const prefixes = [...new Set(troubled.flatMap(({ record }) => record?.prefixes ?? []))].sort(compareKeys);
  const passed = hasCrash(service) ? [] : service.instances.map(passedRevisionOf).filter(Boolean);
  return { prefixes, since: passed.length === 0 ? 0 : Math.min(...passed) };
}

/**
 * Whether an undo alone cannot bring a service back, because no instance would notice it.
 * @param {Service} service
 */
export function needsStart(service) {
  return hasCrash(service) && !service.instances.some(isRunning);
}

/**
 * Returns the rows, the oldest first, and the changes that are left out after the first `FIRST_ROWS`.
 * The older changes under `cutPrefixes` did not fit on their page. Under `incompletePrefixes`, the history may have lost a delete.
 * @param {Service} service
 * @param {Query} query
 * @param {Map<string, Page>} pages By prefix. A prefix that could not be read is missing.
 * @param {Service[]} others
 */
export function listChanges(service, query, pages, others) {
  const all = changesIn(query.prefixes, pages);
  const listed = query.since > 0 ? firstAndLastOfEachKey(all) : lastBefore(lastCrashOf(service), all);
  const hidden = listed.splice(FIRST_ROWS, listed.length - FIRST_ROWS - LAST_ROWS);
  const start = query.since || (listed.at(0)?.revision ?? 0);
  return {
    rows: listed.map((change) => rowOf(change, service, others)),
    hidden,
    cutPrefixes: [...pages].filter(([, page]) => page.next_cursor !== null).map(([prefix]) => prefix),
    incompletePrefixes: [...pages].filter(([, page]) => page.complete_since > start).map(([prefix]) => prefix),
  };
}

/** @param {Service} service */
function hasCrash(service) {
  return lastCrashOf(service) !== undefined || fatalCrashes(service).length > 0;
}

/**
 * Returns the revision at which a failed instance has read its last working settings, or 0 if that is unknown.
 * @param {Instance} instance
 */
function passedRevisionOf({ result, state, record }) {
  if (result !== "failed" || state === "down" || record === null) return 0;
  return record.passed_read_revision < record.checked_revision ? record.passed_read_revision : 0;
}

/**
 * @param {string[]} prefixes Sorted, so that the last one that fits a key is the longest.
 * @param {Map<string, Page>} pages
 * @returns {Change[]}
 */
function changesIn(prefixes, pages) {
  const changes = [...pages].flatMap(([prefix, page]) => {
    const own = page.versions.filter(({ key }) => prefixes.findLast((each) => key.startsWith(each)) === prefix);
    return Array.from(Map.groupBy(own, ({ revision }) => revision), ([revision, versions]) => ({ revision, prefix, page, versions }));
  });
  return changes.sort((one, other) => one.revision - other.revision || compareKeys(one.prefix, other.prefix));
}

/** @param {Change[]} changes */
function firstAndLastOfEachKey(changes) {
  const byKey = Map.groupBy(changes.flatMap(({ versions }) => versions), ({ key }) => key);
  const ends = new Set([...byKey.values()].flatMap((versions) => [versions[0], versions.at(-1)]));
  return changes.filter(({ versions }) => versions.some((version) => ends.has(version)));
}

/**
 * Returns the last few changes up to a crash, and all later ones.
 * @param {Crash | undefined} crash
 * @param {Change[]} changes
 */
function lastBefore(crash, changes) {
  const end = crash === undefined ? Infinity : startOfSeries(crash);
  return changes.slice(Math.max(0, changes.findLastIndex(({ revision }) => revision <= end) + 1 - FIRST_ROWS));
}

/**
 * Attempts at a repair, which have crashed again, must not push the cause out of the list.
 * @param {Crash} crash
 */
function startOfSeries(crash) {
  return crash.first_revision > 0 && crash.first_revision < crash.revision ? crash.first_revision : lastReadBy(crash);
}

/** @param {Crash} crash */
function lastReadBy(crash) {
  return Math.max(crash.revision, crash.read_revision);
}

/**
 * @param {Change} change
 * @param {Service} service
 * @param {Service[]} others
 * @returns {Row}
 */
function rowOf({ revision, prefix, page, versions }, service, others) {
  const shown = versions.toSorted((one, other) => compareKeys(one.key, other.key)).slice(0, SHOWN_KEYS);
  // An undo also takes back the keys that belong to a longer prefix.
  const reached = page.versions.filter((version) => version.revision === revision);
  const keys = new Set(reached.map(({ key }) => key));
  const laterRevision = page.versions.find((version) => version.revision > revision && keys.has(version.key))?.revision ?? 0;
  const lost = reached.filter(({ previous_kind: kind }) => kind === "unknown").map(({ key }) => key).sort(compareKeys);
  const lapsed = runningRecords(service).flatMap((record) => record.lapsed_keys);
  return {
    revision,
    prefix,
    shown,
    moreKeys: versions.length - shown.length,
    isCut: page.next_cursor !== null && page.versions.at(-1)?.revision === revision,
    laterRevision,
    lost,
    canUndo: laterRevision === 0 && lost.length === 0 && !lapsed.some((key) => keys.has(key)),
    restorable: shown.filter(({ key, previous_kind: kind }) => kind === "put" && !lapsed.includes(key)).map(({ key }) => key),
    readers: readersOf(prefix, [...keys], Math.max(revision, laterRevision), others),
    beforeCrashS: secondsBefore(lastCrashOf(service), shown[0]),
  };
}

/**
 * @param {string} rowPrefix
 * @param {string[]} keys At least one, and all under that prefix.
 * @param {number} revision The last change of those keys.
 * @param {Service[]} services
 */
function readersOf(rowPrefix, keys, revision, services) {
  // This runs for every instance after each poll, so it compares the prefixes before it searches the keys.
  /** @param {string} prefix */
  const hasKey = (prefix) => rowPrefix.startsWith(prefix) || (prefix.startsWith(rowPrefix) && keys.some((key) => key.startsWith(prefix)));
  /** @param {Instance} instance */
  const isReader = (instance) => {
    const mayRunAgain = isRunning(instance) || instance.state === "lost" || hasCrashed(instance) || instance.crash !== undefined;
    return mayRunAgain && instance.record?.prefixes.some(hasKey);
  };
  return services
    .filter(({ instances }) => instances.some(isReader))
    .map((service) => ({
      name: service.name,
      isUpToDate: isUpToDate(service) && runningRecords(service).every((record) => record.checked_revision >= revision),
    }));
}

/**
 * Returns null if a time is unknown, or if the change came after the crash. The two times are from different clocks.
 * @param {Crash | undefined} crash
 * @param {Version} version
 */
function secondsBefore(crash, { revision, time }) {
  if (!crash?.began_at || time === null || revision > lastReadBy(crash)) return null;
  const seconds = crash.began_at - Date.parse(time) / 1000;
  return seconds < 0 ? null : Math.floor(seconds);
}
