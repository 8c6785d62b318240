/** Goal: a cycle of mirrors is recognized as far as a mirror remembers its sources. */
import test from '#ava';
import type { Mirroring, SourceDescription } from '../../../../src/protocol/wire/index.js';
import { describeCycle } from '../../../../src/router/mirror/topology.js';

test('a mirror remembers 16 sources, and so recognizes a cycle of 16', (t) => {
  const at = (distance: number) => ({ cluster: `c${distance}`, bucket: 'b' });
  const mirror = { from: 'east', bucket: 'b' } as Mirroring;
  const link = { upstream: Array.from({ length: 16 }, (_, further) => at(further + 2)), exists: true, seenMs: 0 };
  const source = { cluster: 'c1', nowMs: 0, follows: { ...mirror, link } } as SourceDescription;
  t.regex(describeCycle(at(16), mirror, source) ?? '', /that would be a cycle/);
  t.is(describeCycle(at(17), mirror, source), undefined);
});
