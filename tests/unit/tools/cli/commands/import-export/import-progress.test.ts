/** Goal: progress that is measured in bytes shows sizes with units, and progress in keys shows counts. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import test from '#ava';
import { notInClusterError } from '../../../../../../src/base/index.js';
import { startProgress } from '../../../../../../src/tools/terminal/index.js';
import { FakeClient, kvctl } from '../../../../../support/fakes/fake-client.js';
import { inDirectory } from '../../../../../support/temporary-directory.js';

const rate = String.raw`(\d+ |\d+\.\d [kMGT])B/s`;

test('the progress of an import shows sizes with units, as a line and as a bar', (t) =>
  inDirectory('import-progress', async (directory) => {
    const file = join(directory, 'rows.ndjson');
    writeFileSync(file, `${JSON.stringify({ key: 'k', value: 'v'.repeat(2478) })}\n`);
    const printed = async (errIsTTY: boolean) => (await kvctl(['import', file, '--dry-run'], { errIsTTY })).err;
    t.regex(await printed(false), new RegExp(`^importing 100 % {2}2\\.5 kB {2}${rate}\n`));
    t.regex(await printed(true), new RegExp(`100 % {2}2\\.5 kB of 2\\.5 kB {2}${rate} `));
  }));

test('other units are counted', (t) => {
  const err = new PassThrough();
  startProgress({ err }, 'loading', 2500, 'keys').advance(2500);
  t.regex(String(err.read(err.readableLength)), /^loading 100 % {2}2,500 keys {2}[\d,]+\/s\n$/);
});

test('a refused import shows no progress, and a missing bucket is not blamed on a row', (t) =>
  inDirectory('import-progress', async (directory) => {
    const file = join(directory, 'rows.csv');
    writeFileSync(file, 'id,name,city\n1,anna,Oslo\n');
    for (const errIsTTY of [false, true]) {
      const { code, err } = await kvctl(['import', file], { errIsTTY });
      t.is(code, 2);
      t.notRegex(err, /importing/);
    }
    const client = new FakeClient();
    client.failure = notInClusterError('test', 'bucket', 'people');
    t.like(
      await kvctl(['import', file, '--key', 'id', '--value', 'name', '-b', 'people', '--cluster', 'test'], { client }),
      {
        code: 3,
        err:
          'nothing was stored. To create the bucket, run `kvctl bucket create people`\n' +
          'kvctl: NOT_FOUND: cluster test has no bucket "people"; `kvctl bucket ls` lists the buckets\n',
      },
    );
  }));
