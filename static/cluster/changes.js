// The list of elections and membership changes, newest first.

import { $, element, setText } from "../dom.js";
import { moment } from "../text.js";

/** How many items are kept. The node has the same limit. */
const MAX_ITEMS = 100;
/** How often to check whether the day has changed. Items from earlier days show their date. */
const DAY_CHECK_MS = 1000;

const SENTENCES = {
  started: ({ node_id: node }) => ["none", `${node} started`],
  no_leader: ({ term }) => ["bad", `No leader in term ${term}`],
  leader: ({ node_id: node, term }) => ["ok", `${node} leads in term ${term}`],
  election: ({ node_id: node, term }) => ["warn", `${node} stands for election in term ${term}`],
  member_added: ({ node_id: node, suffrage }) => ["none", `${node} joined as a ${suffrage === "Voter" ? "voter" : "learner"}`],
  member_promoted: ({ node_id: node }) => ["ok", `${node} became a voter`],
  member_demoted: ({ node_id: node }) => ["warn", `${node} became a learner`],
  member_removed: ({ node_id: node }) => ["none", `${node} was removed`],
  member_moved: ({ node_id: node }) => ["none", `${node} has a new address`],
  unreachable: ({ node_id: node }) => ["bad", `${node} is not reachable`],
  reachable: ({ node_id: node }) => ["ok", `${node} is reachable again`],
};

/** Returns {add, clear, elections, leaderlessSince}. `leaderlessSince()` returns a time of day, or an empty string. */
export function startChanges() {
  let items = [];
  let shownOn = "";

  function show() {
    shownOn = today();
    $("changes").replaceChildren(...items.map(entry));
    $("no-changes").hidden = items.length > 0;
  }

  setInterval(() => {
    if (items.length > 0 && shownOn !== today()) show();
  }, DAY_CHECK_MS);

  return {
    add(received, isAll) {
      const isFirst = items.length === 0;
      const known = new Set(items.map(idOf));
      const fresh = received.filter((item) => !known.has(idOf(item)));
      if (fresh.length === 0 && !isAll) return;
      const kept = isAll ? [] : items;
      items = [...(isAll ? received : fresh).toReversed(), ...kept].slice(0, MAX_ITEMS);
      show();
      // Screen readers announce new items, but not the initial list.
      if (!isFirst && fresh.length > 0) setText("announced-changes", fresh.map((item) => `${sentence(item)[1]}.`).join(" "));
    },
    clear() {
      items = [];
      show();
    },
    /** Returns the items in which a leader was elected, oldest first. A node that has started may merely learn of the old leader. */
    elections() {
      const terms = items.filter(({ kind }) => kind === "leader" || kind === "election").toReversed();
      const isNew = (item, before) => before !== undefined && (before.kind === "election" ? before.term <= item.term : before.term < item.term);
      return terms.filter((item, index) => item.kind === "leader" && isNew(item, terms[index - 1]));
    },
    leaderlessSince() {
      const newest = items.find(({ kind }) => kind === "no_leader" || kind === "leader");
      return newest?.kind === "no_leader" ? moment(newest.at) : "";
    },
  };
}

/** The id includes the time, because a restarted node reuses item numbers. */
function idOf({ number, at }) {
  return `${number} ${at}`;
}

/** Returns the level and the text of an item. A newer node may send an unknown kind. */
function sentence(item) {
  return SENTENCES[item.kind]?.(item) ?? ["none", `${item.node_id ?? ""} ${item.kind}`.trim()];
}

function entry(item) {
  const [level, text] = sentence(item);
  const time = element("time", "", moment(item.at));
  time.dateTime = new Date(item.at * 1000).toISOString();
  const root = element("li", "", time, element("span", "dot"), element("span", "", text));
  root.dataset.level = level;
  return root;
}

function today() {
  return new Date().toDateString();
}
