/** Compression of backups without zlib's threads. They do not run on a virtual clock, and on a busy machine each call waits for the scheduler. */
import { gunzipSync, gzipSync } from 'node:zlib';
import type { ExecutionContext } from '#ava';
import { gzip } from '../../src/tools/backup/gzip.js';

export const gzipAtOnce: typeof gzip = {
  begin() {
    const pieces: Buffer[] = [];
    return {
      write: async (bytes) => void pieces.push(Buffer.from(bytes)),
      end: async () => gzipSync(Buffer.concat(pieces)),
    };
  },
  decompress: async (bytes) => gunzipSync(bytes),
};

const real = { ...gzip };

/** Installs the synchronous gzip until the test ends. */
export function useGzipAtOnce(t: ExecutionContext): void {
  Object.assign(gzip, gzipAtOnce);
  t.teardown(() => void Object.assign(gzip, real));
}
