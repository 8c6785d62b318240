/** Infers format and compression from a file name. */
import { extname } from 'node:path';
import type { ExportFormat } from '../export-text.js';

const gzipExtension = /\.gz$/i;

export const hasGzipExtension = (path: string): boolean => gzipExtension.test(path);

const formatByExtension: Readonly<Record<string, ExportFormat>> = {
  '.csv': 'csv',
  '.tsv': 'tsv',
  '.tab': 'tsv',
  '.ndjson': 'ndjson',
  '.jsonl': 'ndjson',
};

/** The format that the extension implies, ignoring `.gz`: `cities.csv.gz` is CSV. */
export const formatOfPath = (path = ''): ExportFormat | undefined =>
  formatByExtension[extname(path.replace(gzipExtension, '')).toLowerCase()];

/** Whether the extension implies a format that an export cannot write, as in `out.xlsx`. */
export const hasUnsupportedExtension = (path: string): boolean =>
  formatOfPath(path) === undefined && /^\.[a-z]/i.test(extname(path.replace(gzipExtension, '')));
