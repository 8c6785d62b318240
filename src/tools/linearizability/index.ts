/**
 * Decides whether a history is linearizable. It imports only `base`, because a checker that shared code with the store
 * would share its bugs too.
 */
export {
  type HistoryRecord,
  isObject,
  isTransaction,
  type OperationHistory,
  type OperationInput,
  type OperationOutput,
  type OperationRecord,
  validateRecord,
} from './history.js';
export { checkHistory } from './linearizability.js';
export { registerModel } from './model.js';
export { multiKeyModel, toMultiKeyRecord } from './multi-key-model.js';
export { ObserverIndex, withoutUnobserved } from './removal.js';
export { search } from './search.js';
export { findFailingSection } from './sections.js';
export type {
  KeyComparison,
  KeyOperation,
  KeyOutcome,
  TransactionInput,
  TransactionOutput,
  TransactionRecord,
} from './transaction.js';
export { findFailingWindow } from './windows.js';
