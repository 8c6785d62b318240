/** Goal: a program that may not create its bucket is told the command that gives the bucket which it asks for. */
import test from '#ava';
import { type BucketOptions, createBucket } from '../../../../src/client/nats-kv/creation.js';

async function adviceFor(options: BucketOptions): Promise<string | undefined> {
  let advice: string | undefined;
  const runCommand = async (_: unknown, kvctlCommand: string) => {
    advice = kvctlCommand;
  };
  await createBucket({ runCommand } as never, 'b', options);
  return advice;
}

test('the command creates an ordered bucket with the settings, unless the program wants a sharded one', async (t) => {
  t.is(await adviceFor({}), 'kvctl bucket create b --kind ordered');
  t.is(
    await adviceFor({ history: 5, ttl: 60_000, maxValueSize: 100, max_bytes: 5000, markerTTL: 1500 }),
    'kvctl bucket create b --kind ordered --history 5 --ttl 1m --max-value 100 --max-bytes 5000 --marker-ttl 1500ms',
  );
  t.is(await adviceFor({ kind: 'sharded', history: 2 }), 'kvctl bucket create b --history 2');
});
