/** Imports keys from files and other stores, and exports buckets to files. */
export { ClusterDebtThrottle } from './cluster-debt.js';
export { DistinctKeyCounter } from './distinct-keys.js';
export { DryRunClient, type DryRunTarget } from './dry-run/dry-run-client.js';
export { type ExportOptions, exportFormats, headerRowText, recordText } from './export-text.js';
export { type FileOutput, openAtomicFile } from './files/atomic-file.js';
export { formatOfPath, hasUnsupportedExtension } from './files/file-name.js';
export { RejectsFile } from './files/rejects-file.js';
export { peekFirstKey } from './first-key.js';
export {
  type ImportOptions,
  importFormats,
  openRecords,
} from './formats.js';
export {
  isInputError,
  type StoreRecordsOptions,
  type StoreRecordsResult,
  storeOptionsFor,
  storeRecords,
} from './importer.js';
export type { AddedOptions } from './key-advice.js';
export { expiriesIn } from './member-expiries.js';
export {
  type BadRecord,
  type ImportClient,
  type ImportedRecord,
  type ImportSource,
  isBadRecord,
  type RecordGroups,
} from './record.js';
export { checkExportMarkers, filterRecords, leftOutReasons } from './record-filter.js';
export { inGroups } from './record-groups.js';
export { balanceText, type RowBalance, RowLedger } from './row-ledger.js';
export { parseTypes } from './table/column-types.js';
export { quotings } from './table/table-rows.js';
