/**
 * The simulation mode, features and faults that expose each mutant soonest. They only select among the runs that
 * ordinary seeds draw, so a mutant that is found here is within the reach of `npm run sim`.
 */
import { type ClientKind, clientOf, hasSmallWindows, type ScenarioKind, scenarioOf } from './calls/plan.js';
import type { SeededMutantName } from './mutants.js';
import { snapshotDelayMsOf } from './retention.js';
import { type Company, companyOf } from './split-load.js';

export type Trigger = {
  /** Flags of `npm run sim`. */
  readonly flags: string;
  /** Whether a failure of this check counts as finding the mutant. */
  readonly accepts: (check: string) => boolean;
  /** Whether a search tries this seed. By default it tries all. */
  readonly tries?: (seed: number) => boolean;
};

/** Some mutants also stall the cluster, but only a safety violation counts. */
const dense = (faults: string, mode = ''): Trigger => ({
  flags: `${mode} --dense --faults ${faults}`.trim(),
  accepts: (check) => check !== 'liveness',
});

const splits = (faults: string, company: Company): Trigger => ({
  ...dense(faults, '--splits'),
  tries: (seed) => companyOf(seed) === company,
});

/** Further features and faults would make a run slower, and fewer of its operations would be checked. */
const store = (features: string, checks: readonly string[], faults = 'transfer'): Trigger => ({
  flags: `--store --on ${features} --off others --faults ${faults}`,
  accepts: (check) => checks.includes(check),
});

const calls = (client: ClientKind, scenario: ScenarioKind, checks: readonly string[], faults?: string): Trigger => ({
  flags: faults === undefined ? '--calls' : `--calls --faults ${faults}`,
  accepts: (check) => checks.includes(check),
  tries: (seed) => clientOf(seed) === client && scenarioOf(seed) === scenario,
});

const smallWindows: Trigger = {
  ...calls('limited', 'shard-down', ['starvation']),
  tries: (seed) => clientOf(seed) === 'limited' && hasSmallWindows(seed),
};

export const triggers: Readonly<Record<SeededMutantName, Trigger>> = {
  'commit-old-terms-by-counting': dense('leader-crash'),
  'vote-not-persisted': dense('kill,leader-crash,loss'),
  'vote-while-hearing-a-leader': dense('link,one-way'),
  'acknowledged-before-sync': dense('power-loss-all,hung-disk'),
  'suffix-not-truncated': dense('leader-crash,partition'),
  'truncated-without-conflict': dense('reorder,duplication'),
  'lease-kept-over-transfer': dense('transfer,loss,delay'),
  'early-election-outruns-lease': dense('link,one-way,disconnect'),
  'read-index-before-no-op': dense('power-loss-all,transfer,slow-disk'),
  'snapshot-over-newer-state': dense('duplication,membership'),
  'two-membership-changes-in-flight': dense('membership'),
  'replica-id-reused': dense('bit-flip,membership,delay'),
  'duplicate-applied-twice': dense('loss,lost-answers'),
  'applied-index-not-atomic': dense('power-loss,power-loss-all'),
  'damage-taken-for-a-torn-tail': dense('bit-flip'),
  'quorum-read-ignores-the-log': dense('delay,loss'),
  'scan-not-waited-for': dense('link,loss,slow-disk'),
  'read-index-not-asked-for': dense('power-loss-all,transfer'),
  'id-forgotten': dense('loss,delay'),
  'iterator-unverified': dense('damaged-value'),
  'reserve-ignored': dense('full-disk'),
  'read-without-quorum': dense('partition'),
  'acknowledge-after-one': dense('leader-crash,partition'),
  'index-after-data': dense('kill', '--indexed'),
  'follower-read-before-commit': dense('delay', '--residents'),

  'move-not-waited-for': dense('join,drain,move', '--cluster'),
  'map-not-read-again': dense('join,move,set-moves,transfer', '--cluster'),
  'founded-without-asking': dense('lose-disk,partition', '--cluster'),
  'map-not-kept-first': dense('join,move,power-loss', '--cluster'),
  'level-raised-unprepared': dense('update,kill,die', '--cluster'),

  'sessions-not-copied': splits('clock-drift', 'nobody'),
  'revision-from-zero': splits('delay', 'watchers'),
  'snapshot-clears-the-other-half': dense('kill,partition', '--splits'),
  // A half that begins where the map does not place it never has a leader.
  'split-while-moving': { ...splits('join,move,drain', 'nobody'), accepts: () => true },
  'lock-not-copied': splits('reorder', 'transactions'),

  'own-clock-trusted': dense('link', '--leaderless'),
  'expiry-by-one-clock': dense('link', '--leaderless'),
  'counter-never-expires': dense('link', '--leaderless'),
  'tombstones-fill-the-map': dense('link', '--leaderless'),
  'actor-kept-over-restart': dense('power-loss-all,hung-disk', '--leaderless'),
  'clock-before-disk': dense('power-loss,hung-disk,slow-disk', '--leaderless'),
  'context-stripped-too-early': dense('loss,partition', '--leaderless'),
  'clock-without-objects': dense('kill,partition', '--leaderless'),
  'removed-before-given': dense('kill,partition', '--leaderless'),
  'tie-kept-locally': dense('link', '--leaderless'),

  'progress-before-events': dense('kill,partition', '--watched'),
  'deletion-at-the-edge': dense('power-loss-all,transfer', '--watched'),
  'token-from-the-scans-end': dense('kill,slow-disk', '--watched'),
  'expiry-without-revision': dense('delay', '--watched'),
  'ring-kept-over-snapshot': dense('partition,loss', '--watched'),
  'gap-taken-for-nothing': dense('power-loss-all', '--leaderless --watched'),
  'stream-gap-ignored': dense('loss', '--watched'),
  'lost-last-page-unnoticed': calls('application', 'episodes', ['watch']),

  'decide-after-abort': dense('transfer', '--transactions'),
  'read-past-a-lock': dense('transfer', '--transactions'),
  'write-under-a-lock': dense('transfer', '--transactions'),
  'prepare-repeated': dense('duplication', '--transactions'),
  'partly-applied': dense('transfer', '--transactions'),
  'looked-for-once': dense('reorder', '--transactions'),
  'unique-rule-forgotten': dense('kill', '--transactions'),
  'barrier-of-another-term': dense('transfer', '--transactions'),
  'finish-during-hold': dense('reorder', '--transactions'),

  'ttl-ends-leased-key': store('ttl,lock', ['lease', 'lock']),
  'restore-drops-leases': store('lease,restore-as', ['tables', 'lease', 'replicas']),
  'restore-gives-held-lock': store('lock,restore-replace', ['lock']),
  'mirror-keeps-leased-keys': store('lease,mirror,promotion', ['lease']),
  'mirror-follows-diverged-source': store('mirror,new-cluster', ['mirror']),
  'token-of-another-history': store('watch,new-cluster,rollback', ['watch', 'mirror']),
  'map-of-another-history': store('new-cluster', ['write', 'read', 'scan', 'replicas']),
  'revision-reused-after-recovery': store('recovery', ['revision']),
  'old-majority-serves': store('recovery', ['generation']),
  'older-survivor-chosen': store('recovery,move', ['state-machine safety', 'leader completeness']),
  'foreign-map-adopted': store('new-cluster,old-machines', ['map history']),
  'ready-while-lagging': store('allowed-stop', ['allowed stop']),
  'snapshot-ignores-decisions': store('snapshot', ['snapshot'], 'reorder,slow-disk'),
  'snapshot-without-pause': store('snapshot', ['snapshot'], 'reorder,slow-disk'),
  'snapshot-reads-later-values': store('snapshot', ['snapshot']),
  'log-trimmed-behind-snapshot': {
    ...store('move', ['catch-up'], 'kill,partition'),
    tries: (seed) => snapshotDelayMsOf(seed) > 0,
  },
  'holder-ignores-its-key': store('lock', ['lock']),
  'history-fills-quota': store('history,quota', ['liveness']),
  'kept-ttl-restarts': store('ttl', ['write']),
  'filter-is-prefix': store('filter,watch', ['scan', 'watch']),
  'scope-not-stored': store('cross-bucket', ['login']),
  'half-without-clock': store('leaderless,split', ['leaderless']),
  'old-scan-misses-halves': store('leaderless,split', ['leaderless']),
  'drop-takes-revision': store('ordered,ttl', ['sequence', 'revision index']),
  'head-lost-in-split': store('ordered,split', ['sequence', 'revision index', 'revision read']),
  'sequence-does-not-leap': store('ordered,recovery', ['revision', 'restore']),
  'marker-dropped-early': store('ordered,ttl', ['marker']),
  'revision-index-keeps-entry': store('ordered', ['revision index']),
  'changes-coalesced': store('ordered,watch,history', ['order']),
  'resume-skips-revision': store('ordered,watch,history', ['order']),
  'older-version-unreadable': store('ordered,history', ['revision read']),
  'lock-entry-above-ticket': store('ordered,lock', ['lock']),
  'split-loses-mirror-progress': store('ordered,mirror,split', ['mirror']),
  'copy-takes-own-time': store('ordered,mirror', ['mirror']),
  'mirror-omits-history': store('ordered,mirror,history', ['mirror'], 'pause,slow-disk'),
  'former-receiver-writes': store('jetstream', ['write-order'], 'pause'),
  'burst-reordered': store('jetstream', ['write-order'], 'loss,transfer'),
  'expected-sequence-ignored': store('jetstream', ['write']),
  'count-too-low': store('jetstream,ordered,history', ['consumer']),
  'listing-unpinned': { ...store('jetstream,ordered', ['consumer']), tries: (seed) => seed % 2 === 0 },
  'consumer-resumes-late': store('jetstream,ordered,history', ['consumer']),
  'consumer-omits-removals': store('jetstream', ['consumer']),
  'batch-results-in-call-order': store('batching', ['read', 'write']),
  'nobody-subscribes': store('batching', ['reception'], 'kill,leader-crash'),
  'silent-batch-sent-again': store('batching', ['write'], 'delay,slow-disk'),

  'calls-not-queued': calls('application', 'healthy', ['order']),
  'kv-calls-not-queued': calls('kv', 'healthy', ['order']),
  'transactions-not-queued': calls('direct', 'healthy', ['order']),
  'get-together-overtaken': calls('direct', 'healthy', ['order']),
  'transaction-batch-not-fenced': calls('application', 'faults', ['order'], 'delay'),
  'abandoned-write-forgotten': calls('application', 'faults', ['order'], 'reorder'),
  'fence-ignored': calls('limited', 'faults', ['order'], 'reorder'),
  'predecessor-ignored': calls('direct', 'faults', ['order', 'happened'], 'loss,transfer'),
  'logged-read-forgotten': calls('direct', 'faults', ['order'], 'loss'),
  'key-batch-unordered': calls('application', 'healthy', ['order', 'result']),
  'aborted-write-not-done': calls('direct', 'healthy', ['happened']),
  'denial-blamed-by-guess': calls('limited', 'healthy', ['result']),
  'buffers-not-copied': calls('direct', 'healthy', ['result']),
  'surrogates-replaced': calls('direct', 'healthy', ['result']),
  'results-by-position': calls('direct', 'healthy', ['result']),
  'aborted-operation-sent': calls('direct', 'faults', ['sent late'], 'kill'),
  'aborted-request-sent': calls('limited', 'episodes', ['sent late']),
  'ended-watch-kept': calls('direct', 'healthy', ['leftover']),
  'close-skips-clean-up': calls('direct', 'healthy', ['leftover']),
  'lease-outlives-close': calls('application', 'healthy', ['leftover', 'hang']),
  'timers-outlive-close': calls('direct', 'healthy', ['leftover']),
  'stalled-calls-keep-slots': calls('limited', 'shard-down', ['starvation']),
  'link-not-paced': calls('limited', 'slow-link', ['starvation', 'result']),
  'link-rate-overestimated': calls('direct', 'slow-link', ['starvation']),
  'parked-writes-count-as-sent': calls('application', 'slow-link', ['starvation']),
  'listing-token-unmarked': calls('direct', 'healthy', ['watch']),
  'lost-poll-unnoticed': calls('application', 'episodes', ['watch']),
  'silent-shard-unnoticed': calls('application', 'outage', ['isCurrent']),
  'api-transactions-not-fenced': calls('application', 'episodes', ['order']),
  'forwarded-batch-not-stopped': calls('application', 'episodes', ['order']),
  'fence-lost-in-split': calls('application', 'episodes', ['order']),
  'fence-lost-in-restart': calls('application', 'episodes', ['order']),
  'followers-not-withdrawn': calls('direct', 'episodes', ['order']),
  'direct-batch-not-fenced': calls('direct', 'episodes', ['order']),
  'api-batch-not-fenced': calls('application', 'episodes', ['order']),
  'kv-batch-not-fenced': calls('kv', 'episodes', ['order']),
  'overtaken-call-resent': calls('application', 'episodes', ['order']),
  'duplicate-refused-as-not-done': calls('direct', 'episodes', ['happened']),
  'stale-refusal-trusted': calls('application', 'episodes', ['happened']),
  'unseen-snapshot-kept': calls('application', 'episodes', ['leftover']),
  'aborted-scan-awaits-page': calls('direct', 'episodes', ['leftover']),
  'strict-removal-overtaken': calls('direct', 'healthy', ['order']),
  'lost-kv-write-blocks-key': calls('kv', 'episodes', ['starvation']),
  'lost-write-blocks-key': calls('application', 'episodes', ['starvation']),
  'batch-shares-timeout': calls('kv', 'episodes', ['result']),
  'renewals-not-urgent': calls('application', 'episodes', ['starvation']),
  'operation-resent-into-backlog': calls('direct', 'episodes', ['resending']),
  'request-resent-into-backlog': calls('application', 'episodes', ['resending']),
  'stalled-requests-fill-node': smallWindows,
  'stalled-transactions-fill-node': smallWindows,
  'gets-swap': calls('application', 'episodes', ['order']),
  'kv-gets-swap': calls('kv', 'episodes', ['order']),
  'multi-key-read-overtaken': calls('application', 'episodes', ['order']),
  'repeat-refused-as-not-done': calls('application', 'episodes', ['happened']),
  'transaction-copy-not-awaited': calls('application', 'episodes', ['happened']),
  'calls-start-during-close': calls('application', 'healthy', ['sent late']),
  'timed-out-grant-kept': calls('application', 'episodes', ['leftover']),
  'overdue-poll-trusted': calls('application', 'episodes', ['isCurrent']),
};
