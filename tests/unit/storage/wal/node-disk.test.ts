/** Goal: the disk port over real files writes many chunks whole and in order, without a second copy of them in memory. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from '#ava';
import { nodeDisk } from '../../../../src/storage/wal/index.js';
import { inDirectory } from '../../../support/temporary-directory.js';

test('a large write of more chunks than one system call takes is complete, and is not copied', (t) =>
  inDirectory('node-disk', async (directory) => {
    const chunks = Array.from({ length: 1500 }, (_, at) => Buffer.alloc(8000, at));
    const file = await nodeDisk('values').create(join(directory, 'file'), 0);
    let addedBytes = 0;
    const error = await new Promise((resolve) => {
      const bytesBefore = process.memoryUsage().arrayBuffers;
      file.writeDurably(chunks, 0, resolve);
      addedBytes = process.memoryUsage().arrayBuffers - bytesBefore;
    });
    const written = await file.read(0, await file.sizeBytes());
    await file.close();
    t.is(error, undefined);
    t.true(addedBytes < 1024 * 1024, `${addedBytes} bytes`);
    t.true(written.equals(Buffer.concat(chunks)));
  }));

test.serial('a small write may have more chunks than one system call takes', (t) =>
  inDirectory('node-disk', async (directory) => {
    // The log's disk makes the smaller write on the event loop's thread, and the larger one in the thread pool.
    for (const chunkBytes of [8, 100]) {
      const chunks = Array.from({ length: 2500 }, (_, index) => Buffer.alloc(chunkBytes, `${index} `));
      const file = await nodeDisk().create(join(directory, String(chunkBytes)), 16);
      t.is(await new Promise((resolve) => file.writeDurably(chunks, 16, resolve)), undefined);
      await file.close();
      t.true(readFileSync(file.path).subarray(16).equals(Buffer.concat(chunks)));
    }
  }),
);
