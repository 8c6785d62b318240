export { Account, type Balance, balanceText, type Outcomes } from './account.js';
export { type Output, openAtomicFile } from './atomic-file.js';
export { parseTypes } from './column-types.js';
export { DistinctKeys } from './distinct-keys.js';
export { DryRunClient, type DryRunTarget } from './dry-run-client.js';
export { type ExportFormat, type ExportOptions, exportFormats, headingOf, recordText } from './export-text.js';
export { hasForeignEnding, namedFormat } from './file-name.js';
export { withFirstKey } from './first-key.js';
export { type ImportFormat, type ImportOptions, importFormats, openRecords, refuseTextOptions } from './formats.js';
export { isFaultOfInput, type Stored, type StoreOptions, storeRecords } from './importer.js';
export type { AddedOptions } from './key-advice.js';
export { expiriesIn } from './member-expiries.js';
export { type MergedKind, mergedKinds } from './merged-values.js';
export {
  type BadRecord,
  type Groups,
  type ImportedRecord,
  inGroups,
  isBad,
  type Opened,
  type Parsed,
} from './record.js';
export { RejectsFile } from './rejects-file.js';
export { chosen, leftOutReasons, whole } from './selection.js';
export { type Quoting, quotings } from './table-rows.js';
