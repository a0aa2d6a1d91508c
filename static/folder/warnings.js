// Finds likely slips in a folder's table. The review names them, and the user may save anyway.

import { edgesRemark } from "../keys/guards.js";
import { quoted } from "../pairs/parts.js";
import { actionOf, breaksJson, isWritten, textOf } from "./entries.js";

/** @import { Entry } from "./entries.js" */

/** Matches `NAME=value` and `name: value`, but not .NET's `Logging:Level`. */
const PASTED_SETTING = /=|:\s/;

/** @param {Entry[]} entries All rows of the table. */
export function warningsFor(entries) {
  const added = entries.filter((entry) => actionOf(entry) === "add");
  const remaining = entries.filter(({ isDeleted }) => !isDeleted);
  const warnings = [
    ...entries.filter(isWritten).map(valueWarning),
    ...added.map((entry) => nameWarning(entry, remaining)),
  ];
  // Two new rows with the same variable give the same warning.
  return [...new Set(warnings)].filter((warning) => warning !== "");
}

/** @param {Entry} entry */
function valueWarning(entry) {
  if (breaksJson(entry)) return `${quoted(entry.name)} is not valid JSON any more. Programs that read it may fail.`;
  const edges = edgesRemark(textOf(entry));
  return edges ? `${quoted(entry.name)}: ${edges}` : "";
}

/**
 * @param {Entry} entry
 * @param {Entry[]} remaining
 */
function nameWarning({ name }, remaining) {
  if (PASTED_SETTING.test(name)) {
    return `${quoted(name)} looks like a name with its value. Names are never masked.`;
  }
  const variable = variableOf(name);
  const clashing = remaining.filter((entry) => variableOf(entry.name) === variable);
  if (variable === "" || clashing.length < 2) return "";
  const names = clashing.map((entry) => quoted(entry.name)).join(" and ");
  return `${names} give the same variable, ${variable}, so “cloudctl run” would fail.`;
}

/**
 * Returns the variable of a name, as in minicloud/cli/settings/names.py. Empty if it gives none.
 * @param {string} name
 */
export function variableOf(name) {
  if (name.endsWith("/") || /\P{ASCII}/u.test(name)) return "";
  return name.toUpperCase().replaceAll(/[^A-Z0-9_]/g, "_");
}
