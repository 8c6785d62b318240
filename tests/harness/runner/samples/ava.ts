/** A file for tests/harness/self/runner/tools.test.ts. Some of its tests fail on purpose. */
import test from '#ava';
import { failsWith } from '../../../support/expected-failure.js';

test('passes', (t) => t.like(process.env, { AWS_ACCESS_KEY_ID: undefined, RINGRAFT_DEFAULT_PORT: '0' }));

test('fails', (t) => t.is(1, 2));

test.failing(
  'is still broken',
  failsWith(/^the fault/, (t) => t.fail('the fault')),
);

test.failing(
  'was repaired',
  failsWith(/^the fault/, (t) => void t.pass()),
);
