/** A file for tests/self/runner/tools.test.ts. One of its tests fails on purpose. */
import test from '#ava';

test('passes', (t) => t.like(process.env, { AWS_ACCESS_KEY_ID: undefined, RINGRAFT_DEFAULT_PORT: '0' }));

test('fails', (t) => t.is(1, 2));
