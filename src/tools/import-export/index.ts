export { balanceText, type RowBalance, RowLedger, type RowOutcomes } from './account.js';
export { type FileOutput, openAtomicFile } from './atomic-file.js';
export { parseTypes } from './column-types.js';
export { DistinctKeys } from './distinct-keys.js';
export { DryRunClient, type DryRunTarget } from './dry-run-client.js';
export { type ExportFormat, type ExportOptions, exportFormats, headingOf, recordText } from './export-text.js';
export { formatOfPath, hasUnsupportedExtension } from './file-name.js';
export { peekFirstKey } from './first-key.js';
export { type ImportFormat, type ImportOptions, importFormats, openRecords, refuseTextOptions } from './formats.js';
export { isInputError, type StoreRecordsOptions, type StoreRecordsResult, storeRecords } from './importer.js';
export type { AddedOptions } from './key-advice.js';
export { expiriesIn } from './member-expiries.js';
export { type CrdtKind, crdtKinds } from './merged-values.js';
export {
  type BadRecord,
  type ImportedRecord,
  type ImportSource,
  inGroups,
  isBadRecord,
  type ParsedRecord,
  type RecordGroups,
} from './record.js';
export { RejectsFile } from './rejects-file.js';
export { checkExportMarkers, filterRecords, leftOutReasons } from './selection.js';
export { type Quoting, quotings } from './table-rows.js';
