/**
 * Goal: both clients behave the same on keys, whichever subjects they use.
 * Method: one set of checks runs for the direct client, the NATS API client, and a NATS API client with per-key
 * permissions, on a cluster of fake nodes with a real service.
 */
import test from '#ava';
import { type Clock, seededRandom } from '../../../../src/base/index.js';
import { connectRequests } from '../../../../src/client/api/index.js';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { anyBucketChecks, anyKeyChecks, keyClientChecks } from '../../../support/checks/key-client-checks.js';
import type { LocalBus } from '../../../support/fakes/local-bus.js';
import { startServiceFixture } from '../../../support/fakes/service-fixture.js';

const bucket = 'default';
const maxMs = 600_000;

/** Simulates NATS permissions that allow only subjects which name a key below `root`. */
function holdToKeys(bus: LocalBus, clock: Clock, root: string): void {
  const { filter } = bus;
  bus.filter = (message) => {
    const { subject } = message;
    const [prefix, , , ...key] = subject.split('.');
    if (prefix !== 'kv' || key.join('.').startsWith(root)) return filter(message);
    clock.after(1, () => bus.denySubject(subject));
    return false;
  };
}

async function start(isHeldToKeys: boolean, isDirect: boolean) {
  const fixture = await startServiceFixture();
  const { bus, clock } = fixture;
  const client: KeyClient = isDirect
    ? fixture.client
    : connectRequests(bus, { prefix: 'kv', clock, random: seededRandom(7) });
  if (isHeldToKeys) holdToKeys(bus, clock, 'own.');
  return { client, clock };
}

const all = { ...keyClientChecks, ...anyKeyChecks, ...anyBucketChecks };
const apis = [
  { name: 'of administrators', isDirect: true, isHeldToKeys: false, checks: all },
  { name: 'of applications', isDirect: false, isHeldToKeys: false, checks: all },
  { name: 'of applications held to keys', isDirect: false, isHeldToKeys: true, checks: keyClientChecks },
];

for (const { name, isDirect, isHeldToKeys, checks } of apis) {
  for (const [title, check] of Object.entries(checks)) {
    test(`client ${name}: ${title}`, async (t) => {
      const { client, clock } = await start(isHeldToKeys, isDirect);
      await t.notThrowsAsync(clock.until(check(client, bucket, 'own.'), maxMs));
    });
  }
}
