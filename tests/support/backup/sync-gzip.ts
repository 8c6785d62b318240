/** Compression of backups without zlib's threads. They do not run on a virtual clock, and on a busy machine each call waits for the scheduler. */
import { gunzipSync, gzipSync } from 'node:zlib';
import type { ExecutionContext } from '#ava';
import { gzip } from '../../../src/tools/backup/data-files/gzip.js';

export const syncGzip: typeof gzip = {
  begin() {
    const chunks: Buffer[] = [];
    return {
      write: async (bytes) => void chunks.push(Buffer.from(bytes)),
      end: async () => gzipSync(Buffer.concat(chunks)),
    };
  },
  decompress: async (bytes) => gunzipSync(bytes),
};

const realGzip = { ...gzip };

/** Installs the synchronous gzip until the test ends. */
export function useSyncGzip(t: ExecutionContext): void {
  Object.assign(gzip, syncGzip);
  t.teardown(() => void Object.assign(gzip, realGzip));
}
