/** Goal: a limit on a node's feature level is applied as given, or refused. tests/upgrade/stages.test.ts shows its effect. */
import test from '#ava';
import { newestFeatureLevel } from '../../../../src/base/index.js';
import { checkMaxFeatureLevel, parseDaemonFlags } from '../../../../src/node/daemon/index.js';

const flagsWith = (value: string | undefined) => parseDaemonFlags(['--node', 'n1'], { RINGRAFT_MAX_LEVEL: value });

test('a node supports the newest level unless the variable names a lower one', (t) => {
  for (const unset of [undefined, '']) t.like(flagsWith(unset), { maxLevel: newestFeatureLevel });
  t.like(flagsWith('1'), { maxLevel: 1 });
  t.like(flagsWith(String(newestFeatureLevel)), { maxLevel: newestFeatureLevel });
});

test('a value that is no level is refused', (t) => {
  for (const value of ['0', '-1', '1.5', 'newest', ' 1', String(newestFeatureLevel + 1)]) {
    const message = `RINGRAFT_MAX_LEVEL must be a feature level from 1 to ${newestFeatureLevel}, not ${value}`;
    t.throws(() => flagsWith(value), { code: 'CONFIG', message });
  }
});

test('a limit below the level of the data directory is refused', (t) => {
  t.notThrows(() => checkMaxFeatureLevel(14, 14));
  t.throws(() => checkMaxFeatureLevel(13, 14), {
    code: 'CONFIG',
    message: /is 13, but the data directory has feature level 14/,
  });
});
