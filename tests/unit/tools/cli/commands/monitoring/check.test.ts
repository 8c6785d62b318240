/** Goal: `kvctl check` refuses a load beyond its limits before it connects. */
import test from '#ava';
import { kvctl } from '../../../../../support/fakes/fake-client.js';

for (const [args, message] of [
  ['--duration 31m', '--duration must be at most 30m'],
  ['--wait 11m', '--wait must be at most 10m'],
  ['--clients 65', '--clients must be at most 64'],
  ['--rate 29', '--rate must be at least 10 per client: 30, not 29'],
  ['--rate 1000 --duration 10m', 'can hold 500,000 operations, and this one would make 600,000'],
] as const) {
  test(`check ${args} is refused`, async (t) => {
    const { code, err, requests } = await kvctl(['check', ...args.split(' ')]);
    t.deepEqual([code, requests], [2, []]);
    t.true(err.includes(message), err);
  });
}
