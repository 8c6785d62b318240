/**
 * The simulation mode, features and faults that expose each mutant soonest. They only select among the runs that
 * ordinary seeds draw, so a mutant that is found here is within the reach of `npm run sim`.
 */

import { type ClientKind, clientKindOf, hasSmallWindows, type ScenarioKind, scenarioKindOf } from '../../calls/plan.js';
import { holdsLevel } from '../../cluster-simulation.js';
import { hasPinnedNodes } from '../../store/broken-paths.js';
import { type SplitWorkloadKind, splitWorkloadOf } from '../../workloads/split-load.js';
import { snapshotDelayMsOf } from '../../world/retention.js';
import type { SeededMutantName } from '../mutants.js';

export type MutantTrigger = {
  /** Flags of `npm run sim`. */
  readonly flags: string;
  /** Whether a failure of this check counts as finding the mutant. */
  readonly acceptsCheck: (check: string) => boolean;
  /** Whether a search tries this seed. By default it tries all. */
  readonly triesSeed?: (seed: number) => boolean;
};

/** Some mutants also stall the cluster, but only a safety violation counts. */
const denseTrigger = (faults: string, mode = ''): MutantTrigger => ({
  flags: `${mode} --dense --faults ${faults}`.trim(),
  acceptsCheck: (check) => check !== 'liveness',
});

const splitsTrigger = (faults: string, workloadKind: SplitWorkloadKind): MutantTrigger => ({
  ...denseTrigger(faults, '--splits'),
  triesSeed: (seed) => splitWorkloadOf(seed) === workloadKind,
});

/** Further features and faults would make a run slower, and fewer of its operations would be checked. */
const storeTrigger = (features: string, checks: readonly string[], faults = 'transfer'): MutantTrigger => ({
  flags: `--store --on ${features} --off others --faults ${faults}`,
  acceptsCheck: (check) => checks.includes(check),
});

const callsTrigger = (
  client: ClientKind,
  scenario: ScenarioKind,
  checks: readonly string[],
  faults?: string,
): MutantTrigger => ({
  flags: faults === undefined ? '--calls' : `--calls --faults ${faults}`,
  acceptsCheck: (check) => checks.includes(check),
  triesSeed: (seed) => clientKindOf(seed) === client && scenarioKindOf(seed) === scenario,
});

const smallWindowsTrigger: MutantTrigger = {
  ...callsTrigger('limited', 'shard-down', ['starvation']),
  triesSeed: (seed) => clientKindOf(seed) === 'limited' && hasSmallWindows(seed),
};

export const triggers: Readonly<Record<SeededMutantName, MutantTrigger>> = {
  'commit-old-terms-by-counting': denseTrigger('leader-crash'),
  'vote-not-persisted': denseTrigger('kill,leader-crash,loss'),
  'vote-while-hearing-a-leader': denseTrigger('link,one-way'),
  'acknowledged-before-sync': denseTrigger('power-loss-all,hung-disk'),
  'suffix-not-truncated': denseTrigger('leader-crash,partition'),
  'truncated-without-conflict': denseTrigger('reorder,duplication'),
  'lease-kept-over-transfer': denseTrigger('transfer,loss,delay'),
  'early-election-outruns-lease': denseTrigger('link,one-way,disconnect'),
  'read-index-before-no-op': denseTrigger('power-loss-all,transfer,slow-disk'),
  'snapshot-over-newer-state': denseTrigger('duplication,membership'),
  'two-membership-changes-in-flight': denseTrigger('membership'),
  'replica-id-reused': denseTrigger('bit-flip,membership,delay'),
  'duplicate-applied-twice': denseTrigger('loss,lost-answers'),
  'applied-index-not-atomic': denseTrigger('power-loss,power-loss-all'),
  'damage-taken-for-a-torn-tail': denseTrigger('bit-flip'),
  'quorum-read-ignores-the-log': denseTrigger('delay,loss'),
  'scan-not-waited-for': denseTrigger('link,loss,slow-disk'),
  'read-index-not-asked-for': denseTrigger('power-loss-all,transfer'),
  'id-forgotten': denseTrigger('loss,delay'),
  'iterator-unverified': denseTrigger('damaged-value'),
  'reserve-ignored': denseTrigger('full-disk'),
  'read-without-quorum': denseTrigger('partition'),
  'acknowledge-after-one': denseTrigger('leader-crash,partition'),
  'index-after-data': denseTrigger('kill', '--indexed'),
  'follower-read-before-commit': denseTrigger('delay', '--residents'),

  'move-not-waited-for': denseTrigger('join,drain,move', '--cluster'),
  'map-not-read-again': denseTrigger('join,move,set-moves,transfer', '--cluster'),
  'founded-without-asking': denseTrigger('lose-disk,partition', '--cluster'),
  'map-not-kept-first': denseTrigger('join,move,power-loss', '--cluster'),
  'level-raised-unprepared': { ...denseTrigger('update,kill,die', '--cluster'), triesSeed: holdsLevel },

  'sessions-not-copied': splitsTrigger('clock-drift', 'nobody'),
  'revision-from-zero': splitsTrigger('delay', 'watchers'),
  'snapshot-clears-the-other-half': denseTrigger('kill,partition', '--splits'),
  // A half that begins where the map does not place it never has a leader.
  'split-while-moving': { ...splitsTrigger('join,move,drain', 'nobody'), acceptsCheck: () => true },
  'lock-not-copied': splitsTrigger('reorder', 'transactions'),

  'own-clock-trusted': denseTrigger('link', '--leaderless'),
  'expiry-by-one-clock': denseTrigger('link', '--leaderless'),
  'counter-never-expires': denseTrigger('link', '--leaderless'),
  'tombstones-fill-the-map': denseTrigger('link', '--leaderless'),
  'actor-kept-over-restart': denseTrigger('power-loss-all,hung-disk', '--leaderless'),
  'clock-before-disk': denseTrigger('power-loss,hung-disk,slow-disk', '--leaderless'),
  'context-stripped-too-early': denseTrigger('loss,partition', '--leaderless'),
  'clock-without-objects': denseTrigger('kill,partition', '--leaderless'),
  'removed-before-given': denseTrigger('kill,partition', '--leaderless'),
  'tie-kept-locally': denseTrigger('link', '--leaderless'),

  'progress-before-events': denseTrigger('kill,partition', '--watched'),
  'deletion-at-the-edge': denseTrigger('power-loss-all,transfer', '--watched'),
  'token-from-the-scans-end': denseTrigger('kill,slow-disk', '--watched'),
  'expiry-without-revision': denseTrigger('delay', '--watched'),
  'ring-kept-over-snapshot': denseTrigger('partition,loss', '--watched'),
  'gap-taken-for-nothing': denseTrigger('power-loss-all', '--leaderless --watched'),
  'stream-gap-ignored': denseTrigger('loss', '--watched'),
  'lost-last-page-unnoticed': callsTrigger('application', 'episodes', ['watch']),

  'decide-after-abort': denseTrigger('transfer', '--transactions'),
  'read-past-a-lock': denseTrigger('transfer', '--transactions'),
  'write-under-a-lock': denseTrigger('transfer', '--transactions'),
  'prepare-repeated': denseTrigger('duplication', '--transactions'),
  'partly-applied': denseTrigger('transfer', '--transactions'),
  'looked-for-once': denseTrigger('reorder', '--transactions'),
  'unique-rule-forgotten': denseTrigger('kill', '--transactions'),
  'barrier-of-another-term': denseTrigger('transfer', '--transactions'),
  'finish-during-hold': denseTrigger('reorder', '--transactions'),

  'ttl-ends-leased-key': storeTrigger('ttl,lock', ['lease', 'lock']),
  'restore-drops-leases': storeTrigger('lease,restore-as', ['tables', 'lease', 'replicas']),
  'restore-gives-held-lock': storeTrigger('lock,restore-replace', ['lock']),
  'mirror-keeps-leased-keys': storeTrigger('lease,mirror,promotion', ['lease']),
  'mirror-follows-diverged-source': storeTrigger('mirror,new-cluster', ['mirror']),
  'token-of-another-history': storeTrigger('watch,new-cluster,rollback', ['watch', 'mirror']),
  'map-of-another-history': storeTrigger('new-cluster', ['write', 'read', 'scan', 'replicas']),
  'revision-reused-after-recovery': storeTrigger('recovery', ['revision']),
  'old-majority-serves': storeTrigger('recovery', ['generation']),
  'older-survivor-chosen': storeTrigger('recovery,move', ['state-machine safety', 'leader completeness']),
  'foreign-map-adopted': storeTrigger('new-cluster,old-machines', ['map history']),
  'ready-while-lagging': storeTrigger('allowed-stop', ['allowed stop']),
  'snapshot-ignores-decisions': storeTrigger('snapshot', ['snapshot'], 'reorder,slow-disk'),
  'snapshot-without-pause': storeTrigger('snapshot', ['snapshot'], 'reorder,slow-disk'),
  'snapshot-reads-later-values': storeTrigger('snapshot', ['snapshot']),
  'log-trimmed-behind-snapshot': {
    ...storeTrigger('move', ['catch-up'], 'kill,partition'),
    triesSeed: (seed) => snapshotDelayMsOf(seed) > 0,
  },
  'holder-ignores-its-key': storeTrigger('lock', ['lock']),
  'history-fills-quota': storeTrigger('history,quota', ['liveness']),
  'kept-ttl-restarts': storeTrigger('ttl', ['write']),
  'filter-is-prefix': storeTrigger('filter,watch', ['scan', 'watch']),
  'scope-not-stored': storeTrigger('cross-bucket', ['login']),
  'half-without-clock': storeTrigger('leaderless,split', ['leaderless']),
  'drop-takes-revision': storeTrigger('ordered,ttl', ['sequence', 'revision index']),
  'head-lost-in-split': storeTrigger('ordered,split', ['sequence', 'revision index', 'revision read']),
  'sequence-does-not-leap': storeTrigger('ordered,recovery', ['revision', 'restore']),
  'marker-dropped-early': storeTrigger('ordered,ttl', ['marker']),
  'revision-index-keeps-entry': storeTrigger('ordered', ['revision index']),
  'changes-coalesced': storeTrigger('ordered,watch,history', ['order']),
  'resume-skips-revision': storeTrigger('ordered,watch,history', ['order']),
  'older-version-unreadable': storeTrigger('ordered,history', ['revision read']),
  'lock-entry-above-ticket': storeTrigger('ordered,lock', ['lock']),
  'split-loses-mirror-progress': storeTrigger('ordered,mirror,split', ['mirror']),
  'copy-takes-own-time': storeTrigger('ordered,mirror', ['mirror']),
  'mirror-omits-history': storeTrigger('ordered,mirror,history', ['mirror'], 'pause,slow-disk'),
  'former-receiver-writes': storeTrigger('jetstream', ['write-order'], 'pause'),
  'burst-reordered': storeTrigger('jetstream', ['write-order'], 'loss,transfer'),
  'expected-sequence-ignored': storeTrigger('jetstream', ['write']),
  'count-too-low': storeTrigger('jetstream,ordered,history', ['consumer']),
  'listing-unpinned': { ...storeTrigger('jetstream,ordered', ['consumer']), triesSeed: (seed) => seed % 2 === 0 },
  'consumer-resumes-late': storeTrigger('jetstream,ordered,history', ['consumer']),
  'consumer-omits-removals': storeTrigger('jetstream', ['consumer']),
  'batch-results-in-call-order': storeTrigger('batching', ['read', 'write']),
  'missing-without-manager': storeTrigger('recreate', ['bucket'], 'partition,loss'),
  'nobody-subscribes': storeTrigger('batching', ['reception'], 'kill,leader-crash'),
  'forwards-over-untested-path': {
    ...storeTrigger('servers', ['availability'], 'route-dropped'),
    triesSeed: (seed) => !hasPinnedNodes(seed),
  },
  'attracts-while-cut-off': {
    ...storeTrigger('servers', ['availability'], 'route-dropped'),
    triesSeed: hasPinnedNodes,
  },
  'client-stays-at-cut-off-server': storeTrigger('servers', ['availability'], 'server-cut-off'),

  'calls-not-queued': callsTrigger('application', 'healthy', ['order']),
  'transactions-not-queued': callsTrigger('direct', 'healthy', ['order']),
  'get-together-overtaken': callsTrigger('direct', 'healthy', ['order']),
  'mixed-batch-reversed': callsTrigger('direct', 'healthy', ['order', 'result']),
  'transaction-batch-not-fenced': callsTrigger('application', 'faults', ['order'], 'delay'),
  'abandoned-write-forgotten': callsTrigger('application', 'faults', ['order'], 'reorder'),
  'fence-ignored': callsTrigger('limited', 'faults', ['order'], 'reorder'),
  'predecessor-ignored': callsTrigger('direct', 'faults', ['order', 'happened'], 'loss,transfer'),
  'logged-read-forgotten': callsTrigger('direct', 'faults', ['order'], 'loss'),
  'key-batch-unordered': callsTrigger('application', 'healthy', ['order', 'result']),
  'aborted-write-not-done': callsTrigger('direct', 'healthy', ['happened']),
  'denial-blamed-by-guess': callsTrigger('limited', 'healthy', ['result']),
  'buffers-not-copied': callsTrigger('direct', 'healthy', ['result']),
  'surrogates-replaced': callsTrigger('direct', 'healthy', ['result']),
  'results-by-position': callsTrigger('direct', 'healthy', ['result']),
  'aborted-operation-sent': callsTrigger('direct', 'faults', ['sent late'], 'kill'),
  'aborted-request-sent': callsTrigger('limited', 'episodes', ['sent late']),
  'ended-watch-kept': callsTrigger('direct', 'healthy', ['leftover']),
  'lease-outlives-close': callsTrigger('application', 'healthy', ['leftover', 'hang']),
  'timers-outlive-close': callsTrigger('direct', 'healthy', ['leftover']),
  'stalled-calls-keep-slots': callsTrigger('limited', 'shard-down', ['starvation']),
  'link-not-paced': callsTrigger('limited', 'slow-link', ['starvation', 'result']),
  'link-rate-overestimated': callsTrigger('direct', 'slow-link', ['starvation']),
  'parked-writes-count-as-sent': callsTrigger('application', 'slow-link', ['starvation']),
  'listing-token-unmarked': callsTrigger('direct', 'healthy', ['watch']),
  'lost-poll-unnoticed': callsTrigger('application', 'episodes', ['watch']),
  'silent-shard-unnoticed': callsTrigger('application', 'outage', ['isCurrent']),
  'api-transactions-not-fenced': callsTrigger('application', 'episodes', ['order']),
  'forwarded-batch-not-stopped': callsTrigger('application', 'episodes', ['order']),
  'fence-lost-in-restart': callsTrigger('application', 'episodes', ['order']),
  'followers-not-withdrawn': callsTrigger('direct', 'episodes', ['order']),
  'direct-batch-not-fenced': callsTrigger('direct', 'episodes', ['order']),
  'api-batch-not-fenced': callsTrigger('application', 'episodes', ['order']),
  'kv-batch-not-fenced': callsTrigger('kv', 'episodes', ['order']),
  'resend-without-session': callsTrigger('application', 'episodes', ['once', 'order', 'result']),
  'session-of-another-bucket': callsTrigger('limited', 'episodes', ['result']),
  'write-follows-unremembered-read': callsTrigger('application', 'episodes', ['order', 'result']),
  'overtaken-call-resent': callsTrigger('application', 'episodes', ['order']),
  'duplicate-refused-as-not-done': callsTrigger('direct', 'episodes', ['happened']),
  'stale-refusal-trusted': callsTrigger('application', 'episodes', ['happened']),
  'unseen-snapshot-kept': callsTrigger('application', 'episodes', ['leftover']),
  'aborted-scan-awaits-page': callsTrigger('direct', 'episodes', ['leftover']),
  'strict-removal-overtaken': callsTrigger('direct', 'healthy', ['order']),
  'batch-shares-timeout': callsTrigger('kv', 'episodes', ['result']),
  'renewals-not-urgent': callsTrigger('application', 'episodes', ['starvation']),
  'operation-resent-into-backlog': callsTrigger('direct', 'episodes', ['resending']),
  'request-resent-into-backlog': callsTrigger('application', 'episodes', ['resending']),
  'stalled-requests-fill-node': smallWindowsTrigger,
  'stalled-transactions-fill-node': smallWindowsTrigger,
  'gets-swap': callsTrigger('application', 'episodes', ['order']),
  'multi-key-read-overtaken': callsTrigger('application', 'episodes', ['order']),
  'repeat-refused-as-not-done': callsTrigger('application', 'episodes', ['happened']),
  'transaction-copy-not-awaited': callsTrigger('application', 'episodes', ['happened']),
  'calls-start-during-close': callsTrigger('application', 'healthy', ['sent late']),
  'step-after-deadline': callsTrigger('application', 'episodes', ['deadline']),
  'timed-out-grant-kept': callsTrigger('application', 'episodes', ['leftover']),
  'overdue-poll-trusted': callsTrigger('application', 'episodes', ['isCurrent']),
};
