/** Goal: the disk port over real files writes a large backlog without a second copy of it in memory. */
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
