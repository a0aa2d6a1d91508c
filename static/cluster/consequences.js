// Tells the user what a cluster change will do. Pure functions.

/** `member` is the body of a request to /raft/join. */
export function consequencesOfAdding(member, cluster) {
  const voters = countVoters(cluster);
  const existing = cluster.members.find(({ node_id: nodeId }) => nodeId === member.node_id);
  const points = [`Other members connect to it at ${member.raft_addr} (Raft) and ${member.http_addr || "the Raft port minus 10"} (HTTP).`];
  if (existing) points.push(`${member.node_id} is already a member. Its addresses will be updated.`);
  if (!member.voter && existing?.suffrage === "Voter") {
    points.push("It stays a voter. To make it a learner, remove it and add it again, with an empty data directory.");
  } else if (!member.voter) {
    points.push(`It gets a copy of the data, but no vote. ${tolerance(voters, voters)}`);
  } else if (existing?.suffrage !== "Voter") {
    points.push(`It joins as a learner, and becomes a voter once it has caught up. ${tolerance(voters, voters + 1)}`);
  }
  points.push("It must be running. Otherwise it gets no data until you start it.");
  return points;
}

export function consequencesOfRemoving(member, { status, ...cluster }) {
  const voters = countVoters(cluster);
  const points = [];
  if (member.suffrage !== "Voter") points.push(`It is a learner. ${tolerance(voters, voters)}`);
  else if (voters === 1) points.push("It is the only voter, so the cluster will reject this.");
  else points.push(tolerance(voters, voters - 1));
  if (member.node_id === status.leader_id) points.push("It is the leader. Writes wait for a moment, until another voter takes over.");
  if (member.node_id === status.node_id) points.push("It serves this page. Use another node's dashboard afterwards.");
  points.push("Its process keeps running, and its data is kept. Stop it yourself, and move its data directory away before it joins again.");
  return points;
}

export function consequencesOfTransfer(nodeId, { status }) {
  const leader = status.leader_id || "The leader";
  return [`${leader} stops leading once ${nodeId} has caught up. Writes pause briefly during the transfer. No acknowledged write is lost.`];
}

function countVoters(cluster) {
  return cluster.members.filter((member) => member.suffrage === "Voter").length;
}

function tolerance(votersBefore, votersAfter) {
  const [before, after] = [votersBefore, votersAfter].map((voters) => Math.floor((Math.max(voters, 1) - 1) / 2));
  if (before === after) return `The failure tolerance stays at ${after}.`;
  return `The failure tolerance ${before < after ? "rises" : "falls"} from ${before} to ${after}.`;
}
