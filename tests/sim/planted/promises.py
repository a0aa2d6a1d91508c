"""What checks each promise under "What is promised" in ``docs/guarantees.md``.

A promise has a row for each of its claims. ``python -m tests.sim.planted`` fails unless a random run
catches the row's bug with the row's check: no other violation counts.
"""

from __future__ import annotations

from attrs import field, frozen


@frozen
class Simulated:
    """A claim that the random runs check."""

    claim: str
    check: str = field(kw_only=True)
    """The name under which a run reports the violation."""
    bug: str = field(kw_only=True)
    """A planted bug that breaks the claim."""


@frozen
class NotSimulated:
    """A claim that the random runs cannot carry."""

    claim: str
    needs: str = field(kw_only=True)
    """What those runs lack."""
    file: str = field(kw_only=True)
    """Its path in ``tests``."""
    test: str = field(kw_only=True)


MODEL = "stores match the model"
EVERY_CHANGE = "watchers see every change once and in order"
DAMAGE = "a starting node notices damage"
RESTART = "a healthy node could start again"
STAYS_OUT = "a leftover of a drill stays out"

PROMISES: dict[str, list[Simulated | NotSimulated]] = {
    "Writes are durable": [
        Simulated("after the commit", check="acknowledged writes are committed", bug="acknowledges_before_commit"),
        Simulated("on a quorum", check="commit rule", bug="counts_what_was_sent"),
        Simulated("synced to disk", check="synced before sent", bug="log_not_synced"),
        Simulated("after an election", check="leader completeness", bug="votes_for_any_log"),
        Simulated("after a power loss of all nodes", check="leader completeness", bug="restart_drops_an_entry"),
    ],
    "Reads are linearizable": [
        Simulated("on a new leader", check="NotLinearizable", bug="reads_before_the_first_commit"),
        Simulated("on a follower", check="NotLinearizable", bug="follower_asks_nobody"),
        Simulated("through HTTP and the clients", check="calls are linearizable", bug="routes_read_at_once"),
    ],
    "All nodes apply writes in the same order": [
        Simulated("the same writes on all nodes", check="state machine safety", bug="skips_an_entry"),
        Simulated("revisions only grow", check="state machine safety", bug="snapshot_forgets_revision_offset"),
    ],
    "Transactions are atomic": [
        Simulated("transactions", check=MODEL, bug="failed_transactions_change_keys"),
        Simulated("the keys of a restore", check=MODEL, bug="restores_mixed_up"),
    ],
    "Compare-and-swap is atomic": [
        Simulated("the condition is checked", check="NotLinearizable", bug="revisions_not_compared"),
        Simulated("in one step with the write", check="NotLinearizable", bug="condition_checked_before_the_log"),
    ],
    "A retry writes once": [
        Simulated("with the same key", check="applied at most once", bug="outcomes_forgotten_too_early"),
        Simulated("through a follower", check="a write counts once", bug="forwarding_drops_the_key"),
        Simulated("if an attempt arrives late", check="a write counts once", bug="outcomes_forgotten_after_a_minute"),
        Simulated("our clients repeat the key", check="a write counts once", bug="retry_has_a_new_key"),
        Simulated("for one token", check="an Idempotency-Key belongs to its token", bug="tokens_share_their_keys"),
        NotSimulated(
            "our clients repeat no write with another token",
            needs="a token file",
            file="unit/client/test_credential_files.py",
            test="test_a_write_with_an_unknown_outcome_keeps_its_token",
        ),
    ],
    "A refusal is final": [
        Simulated("of a write", check="a write that has failed changes nothing", bug="refusal_is_not_made_final"),
        Simulated("of a lock", check="a refused lock is not taken later", bug="refused_ticket_is_not_withdrawn"),
        NotSimulated(
            "of a lease",
            needs="a store that is full of leases",
            file="unit/client/test_final_refusals.py",
            test="test_an_empty_transaction_follows_only_an_unanswered_attempt",
        ),
        Simulated(
            "or else the outcome is unknown",
            check="a write that has failed changes nothing",
            bug="unknown_outcome_called_unavailable",
        ),
        Simulated(
            "with curl", check="an empty transaction uses up its Idempotency-Key", bug="empty_transaction_drops_its_key"
        ),
    ],
    "A delayed restore cannot overwrite a later one": [
        Simulated(
            "behind a proxy",
            check="no restore takes effect after it was refused or repeated",
            bug="late_restore_is_carried_out",
        ),
    ],
    "A delayed request does not take a lock again after its release": [
        Simulated("under one leader", check="a released lock is not taken again", bug="released_ticket_is_forgotten"),
    ],
    "A watch misses nothing": [
        Simulated("no gaps", check=EVERY_CHANGE, bug="busy_watchers_lose_changes"),
        Simulated("no duplicates", check=EVERY_CHANGE, bug="old_changes_again"),
        Simulated("when a client resumes", check="a watch has no gap or duplicate", bug="watch_resumes_too_late"),
        Simulated("or else it fails", check=EVERY_CHANGE, bug="dropped_changes_not_reported"),
    ],
    "A mirror is current, or says that it is not": [
        Simulated("sync", check="after sync, a mirror has all earlier writes", bug="sync_does_not_wait"),
        Simulated("true states", check="a mirror shows only states that existed", bug="mirror_shows_half_a_revision"),
        Simulated("no earlier state", check="a mirror never goes back", bug="stale_mirror_shows_its_listing"),
        Simulated("stale after 8 s", check="a mirror is current or stale", bug="mirror_is_stale_too_late"),
        Simulated(
            "it tries its other servers",
            check="mirrors and watches move to a server that works",
            bug="mirror_returns_to_a_cut_off_node",
        ),
        NotSimulated(
            "it logs a warning",
            needs="the clients' log",
            file="unit/client/test_mirrors.py",
            test="test_an_outage_logs_one_warning_with_the_reason_and_one_line_at_its_end",
        ),
    ],
    "Nothing expires early": [
        Simulated("keys", check="no key expires early", bug="renewing_does_not_restart_the_ttl"),
        Simulated("tokens", check="no key expires early", bug="tokens_expire_early"),
        Simulated("leases", check="no key expires early", bug="leases_expire_early"),
        Simulated("a waiter's lock", check="a leader releases only unclaimed locks", bug="claimed_lock_is_released"),
        Simulated("all keys of a lease in one revision", check=MODEL, bug="ended_leases_keep_a_key"),
    ],
    "A fencing token stops a former lock holder": [
        Simulated("of a lock", check=MODEL, bug="fence_of_any_client"),
        Simulated("of a Consul session", check=MODEL, bug="fence_outlives_its_session"),
        Simulated("through HTTP and the clients", check="a lost lock's fence fails", bug="client_drops_the_fence"),
        Simulated("a queue keeps its order", check=MODEL, bug="newest_waiter_comes_first"),
        Simulated(
            "a waiter keeps its place",
            check="waiters get a lock in the order in which they came",
            bug="waiter_queues_anew",
        ),
    ],
    "`cloudctl lock` stops its job if it is cut off": [
        Simulated(
            "the client notices in time",
            check="a holder gives its lock up before another gets it",
            bug="holder_is_told_too_late",
        ),
        NotSimulated(
            "the job is killed before the lock expires",
            needs="real processes",
            file="cluster/test_lock_descendants.py",
            test="test_none_is_left_when_the_lock_of_a_holder_that_is_cut_off_expires",
        ),
    ],
    "A revocation is final": [
        Simulated("for writes", check="a revoked token changes nothing", bug="unapplied_revocations_ignored"),
        Simulated("for reads", check="a revoked token sees no later write", bug="token_checked_only_on_arrival"),
        Simulated("outcomes", check="a write ahead of a revocation gets its outcome", bug="granted_lock_is_refused"),
    ],
    "The history never guesses": [
        Simulated("a read is true, or fails", check="the history is true", bug="lost_versions_count_as_absent"),
    ],
    "A minority of the nodes may fail, or be cut off by a network partition": [
        Simulated("clients reach the majority", check="a healthy majority serves", bug="election_waits_for_all_voters"),
        Simulated("a majority serves after replacements", check="a majority serves", bug="newer_members_are_refused"),
        Simulated("a majority serves over poor links", check="a majority serves", bug="new_leader_never_waits"),
        Simulated("the minority acknowledges no writes", check="commit rule", bug="minority_commits"),
        Simulated("the minority answers no current reads", check="NotLinearizable", bug="reads_without_a_round"),
        Simulated(
            "the minority ends its watches and waits",
            check="a node without a leader lets its clients go",
            bug="lost_leader_is_noticed_late",
        ),
    ],
    "Data corruption is detected": [
        Simulated("changed files", check=DAMAGE, bug="damaged_folder_counts_as_new"),
        Simulated("truncated files", check=DAMAGE, bug="end_of_the_log_not_checked"),
        Simulated("missing files", check=DAMAGE, bug="incomplete_folder_counts_as_new"),
        Simulated("outdated files", check=DAMAGE, bug="outdated_vote_is_accepted"),
    ],
    "Deleted and truncated files are noticed": [
        Simulated("an emptied log", check=RESTART, bug="sync_does_not_read_back"),
        Simulated("an older copy of the log", check=RESTART, bug="end_of_the_log_not_read_back"),
        Simulated("even after a restart", check="a restart does not forget lost data", bug="loss_not_recorded"),
        Simulated("within a second", check="a node without its files acknowledges nothing", bug="folder_not_checked"),
        Simulated(
            "the snapshot and the log are checked", check="verification finds damage", bug="files_not_read_again"
        ),
    ],
    "Each member runs only once": [
        Simulated("beside the original", check="a member has one process", bug="clone_is_accepted"),
        Simulated("from an old copy", check="a member has one process", bug="old_copy_is_accepted"),
        Simulated("from a copy of the only voter", check="an early copy is suspended", bug="only_voter_is_not_checked"),
        Simulated(
            "from a newer copy than the others", check="replicas agree", bug="committed_entries_are_not_compared"
        ),
        Simulated("a drill's node needs a trusted server", check=STAYS_OUT, bug="strangers_need_no_trusted_server"),
        Simulated(
            "a trusted server without a quorum must wait", check=STAYS_OUT, bug="any_trusted_server_is_believed_at_once"
        ),
    ],
    "A split brain ends when the two sides meet": [
        Simulated("one side stops", check="a cluster never forks", bug="claim_is_outvoted"),
        Simulated("for good", check="only an operator ends a suspension", bug="silence_ends_a_suspension"),
        Simulated("none with bootstrap_expect", check="a cluster never forks", bug="bootstrap_expect_ignored"),
    ],
}
"""By the bold words of the manual."""

ROWS = [row for rows in PROMISES.values() for row in rows]

REQUIRED_CHECKS = {row.bug: row.check for row in ROWS if isinstance(row, Simulated)}
"""For each bug of a row, the check that must catch it."""
