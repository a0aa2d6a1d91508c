// Adds members, removes them, and transfers leadership. Never retries a request.

import { postJson } from "../api.js";
import { confirmChange, isReady, startConfirm } from "./confirm.js";
import { consequencesOfAdding, consequencesOfRemoving, consequencesOfTransfer } from "./consequences.js";
import { $, onClick } from "../dom.js";
import { hasJoined, hasLeft, leads } from "./notice.js";

/** Returns {update, transfer, remove}. The buttons on the cards call the last two. */
export function startMembers() {
  let cluster = null;
  startConfirm();
  onClick("add", () => {
    if (isReady()) $("add-dialog").showModal();
  });
  onClick("add-cancel", () => $("add-dialog").close());
  $("add-form").addEventListener("submit", (event) => {
    event.preventDefault();
    $("add-dialog").close();
    add(cluster);
  });
  return {
    update(state) {
      cluster = state;
      $("add").disabled = false;
    },
    transfer: (nodeId) => transfer(nodeId, cluster),
    remove: (nodeId) => remove(nodeId, cluster),
  };
}

function add(cluster) {
  const member = { node_id: $("add-id").value.trim(), raft_addr: $("add-raft").value.trim(), voter: $("add-voter").checked };
  const address = $("add-http").value.trim();
  if (address !== "") member.http_addr = address;
  confirmChange({
    title: `Add ${member.node_id} as a ${member.voter ? "voter" : "learner"}?`,
    points: consequencesOfAdding(member, cluster),
    verb: `Add ${member.node_id}`,
    apply: async () => {
      await postJson("raft/join", member);
      $("add-form").reset();
    },
    done: hasJoined(member.node_id, member.voter),
  });
}

function remove(nodeId, cluster) {
  const member = cluster.members.find((one) => one.node_id === nodeId);
  confirmChange({
    title: `Remove ${nodeId} from the cluster?`,
    points: consequencesOfRemoving(member, cluster),
    verb: `Remove ${nodeId}`,
    isHarmful: true,
    apply: (isForced) => postJson("raft/remove", isForced ? { node_id: nodeId, force: true } : { node_id: nodeId }),
    done: hasLeft(nodeId),
  });
}

function transfer(nodeId, cluster) {
  confirmChange({
    title: `Make ${nodeId} the leader?`,
    points: consequencesOfTransfer(nodeId, cluster),
    verb: `Make ${nodeId} the leader`,
    apply: () => postJson("raft/transfer", { node_id: nodeId }),
    done: leads(nodeId),
  });
}
