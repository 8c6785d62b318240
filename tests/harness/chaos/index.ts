export * from './availability.js';

export { drawFault, FaultDeck } from './fault-deck.js';

export * from './history-file.js';

export * from './jetstream/index.js';
export * from './checkers/index.js';
export * from './limits.js';
export * from './locking/index.js';
export { type FaultListener, Nemesis, type NemesisOptions, type NemesisPorts } from './nemesis.js';
export * from './operation.js';
export * from './report.js';
export type { ChaosResult } from './result.js';
export * from './run.js';
export { sidesOf } from './sides.js';
export * from './timeline/index.js';
export * from './availability-summary.js';
export { failureLine, failureLineOf } from './verdict.js';
export type { WorkloadReport } from './workload.js';
export type { LockStatistics, StartContender } from './workloads/index.js';
