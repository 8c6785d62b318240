// `npm test` runs files in suites that share a process (tests/runner). `npx ava FILE` runs one compiled file alone.
import { nodeFlags } from './dist/tests/runner/node-flags.js';

const isSuite = process.env.TEST_SUITE !== undefined;

export default {
  files: [isSuite ? 'dist/tests/runner/ava-suite.js' : 'dist/tests/**/*.test.js'],
  // Ends a test that hangs, as tests/support/hang-guard.ts does for tap.
  timeout: '30m',
  // Native addons do not load in several threads of one process.
  workerThreads: false,
  nodeArguments: [...nodeFlags, ...(isSuite ? ['--conditions=suite'] : [])],
};
