/** Compression of backup files, on zlib's thread pool. */
import { promisify } from 'node:util';
import { createGzip, gunzip } from 'node:zlib';

export type GzipWriter = {
  write(bytes: Buffer): Promise<void>;
  /** Returns everything that was written, compressed. */
  end(): Promise<Buffer>;
};

/** zlib returns from its thread for each chunk of output. */
const chunkSize = 256 * 1024;

/** One object, so that the simulation, which has no threads, can replace its methods. */
export const gzip = {
  /** Compresses piece by piece: a whole file at once takes a core from nodes on the same machine for too long. */
  begin(): GzipWriter {
    const stream = createGzip({ level: 4, chunkSize });
    const compressed = stream.toArray().then(Buffer.concat);
    return {
      write: (bytes) =>
        new Promise((resolve, reject) => stream.write(bytes, (error) => (error ? reject(error) : resolve()))),
      end() {
        stream.end();
        return compressed;
      },
    };
  },

  decompress: (bytes: Buffer): Promise<Buffer> => promisify(gunzip)(bytes, { chunkSize }),
};
