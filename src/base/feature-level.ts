/**
 * The feature level of a cluster says which records, commands and messages its nodes may write: those that every one of
 * them reads (docs/data-format.md). The cluster map has the level in force. A log entry names the level whose rules apply it.
 */

/** The rules of the first release. A map or a log entry that names no level has this one. */
export const firstFeatureLevel = 1;
/** From here on a data directory may have value files. */
export const valueFilesLevel = 14;
/** The greatest that this version speaks. */
export const newestFeatureLevel = 14;
