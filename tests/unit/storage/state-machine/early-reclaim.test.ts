/**
 * Goal: every key whose time is over goes in the end, whatever clocks say meanwhile. Found by simulation: a leader whose clock was ahead for a
 * moment had found a key that was not over yet, its hint went, and the key stayed for ever.
 */
import test from '#ava';
import { CommandKind } from '../../../../src/protocol/wire/index.js';
import { StoreFixture } from '../../../support/store-fixture.js';

test('a key that was found expired too early is found again', async (t) => {
  const fixture = await StoreFixture.start();
  const reclaim = { key: 'k', kind: CommandKind.Reclaim, expiresAtMs: 2000 };
  const hints = async (): Promise<readonly string[]> => {
    await fixture.sync();
    return (await fixture.store.hints.due(3000, undefined, 10)).map(({ key }) => key.toString());
  };
  await fixture.apply({ timeMs: 1000, commands: [{ key: 'k', value: 'v', expiresAtMs: 2000 }] });
  const [early] = await fixture.apply({ timeMs: 1500, commands: [reclaim] });
  t.false(early?.found);
  t.deepEqual(await hints(), ['k']);
  const [late] = await fixture.apply({ timeMs: 2500, commands: [reclaim] });
  t.true(late?.found);
  t.deepEqual(await hints(), []);
});

test('the hint of a value that was replaced goes', async (t) => {
  const fixture = await StoreFixture.start();
  await fixture.apply({ timeMs: 1000, commands: [{ key: 'k', value: 'v', expiresAtMs: 2000 }] });
  await fixture.apply({ timeMs: 1200, commands: [{ key: 'k', value: 'w', expiresAtMs: 9000 }] });
  await fixture.apply({ timeMs: 1500, commands: [{ key: 'k', kind: CommandKind.Reclaim, expiresAtMs: 2000 }] });
  await fixture.sync();
  t.deepEqual(
    (await fixture.store.hints.due(10_000, undefined, 10)).map(({ expiresAtMs }) => expiresAtMs),
    [9000],
  );
});
