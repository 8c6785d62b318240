/** What the name of a file tells. */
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

/** `cities.csv.gz` is CSV. */
export const namedFormat = (path = ''): ExportFormat | undefined =>
  byEnding[extname(path.replace(gzipEnding, '')).toLowerCase()];

/** `out.xlsx` promises a format that no export has. */
export const hasForeignEnding = (path: string): boolean =>
  namedFormat(path) === undefined && /^\.[a-z]/i.test(extname(path.replace(gzipEnding, '')));
