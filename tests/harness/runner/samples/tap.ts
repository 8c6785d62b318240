/** A file for tests/harness/self/runner/tools.test.ts. One of its tests fails on purpose. */
import { execFileSync } from 'node:child_process';
import t from '#tap';

t.test('passes', async (t) => {
  t.equal(process.env.AWS_ACCESS_KEY_ID, undefined);
  t.notMatch(
    execFileSync(process.execPath, ['-p', 'process.env.NODE_OPTIONS'], { encoding: 'utf8' }),
    /tapjs|no-warnings/,
  );
});

t.test('fails', async (t) => t.equal(1, 2));
