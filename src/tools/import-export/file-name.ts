/** Infers format and compression from a file name. */
import { extname } from 'node:path';
import type { ExportFormat } from './export-text.js';

const gzipEnding = /\.gz$/i;

export const isPackedName = (path: string): boolean => gzipEnding.test(path);

const byEnding: Readonly<Record<string, ExportFormat>> = {
  '.csv': 'csv',
  '.tsv': 'tsv',
  '.tab': 'tsv',
  '.ndjson': 'ndjson',
  '.jsonl': 'ndjson',
};

/** The format that the extension implies, ignoring `.gz`: `cities.csv.gz` is CSV. */
export const namedFormat = (path = ''): ExportFormat | undefined =>
  byEnding[extname(path.replace(gzipEnding, '')).toLowerCase()];

/** Whether the extension implies a format that an export cannot write, as in `out.xlsx`. */
export const hasForeignEnding = (path: string): boolean =>
  namedFormat(path) === undefined && /^\.[a-z]/i.test(extname(path.replace(gzipEnding, '')));
