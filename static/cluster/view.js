// The cluster view.

import { showBanner, showStaleNote } from "./banner.js";
import { showCards } from "./cards.js";
import { startChanges } from "./changes.js";
import { setText } from "../dom.js";
import { startMembers } from "./members.js";
import { checkNotice } from "./notice.js";
import { startPlots } from "./plots.js";

/** Returns the callbacks for `startFeed`, plus `onStale(since)`. See `showStaleNote` for `since`. */
export function startCluster() {
  const plots = startPlots();
  const changes = startChanges();
  const members = startMembers();
  let current = null;
  let isStale = false;

  function showState() {
    if (current === null) return;
    showBanner(current, changes.leaderlessSince(), isStale);
    showCards(current, members, isStale);
    checkNotice(isStale ? null : current);
  }

  return {
    onCluster(cluster) {
      if (current !== null && current.status.node_id !== cluster.status.node_id) {
        // Another node has this address now. The plots and changes belong to the previous node.
        plots.clear();
        changes.clear();
      }
      current = cluster;
      showServingNode(cluster);
      showState();
      plots.setCluster(cluster);
      members.update(cluster);
    },
    onRates: (samples) => plots.add(samples),
    onMemberRates: (samples) => plots.addOfMembers(samples),
    onChanges(items, isAll) {
      changes.add(items, isAll);
      plots.markElections(changes.elections());
      showState();
    },
    onStale(since) {
      isStale = since !== null;
      showStaleNote(current, since);
      showState();
    },
  };
}

function showServingNode({ status }) {
  setText("served-node", status.node_id);
  document.title = `${status.node_id} · minicloud`;
}
