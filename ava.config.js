// `npm test` runs files in suites that share a process (tests/runner). `npx ava FILE` runs one compiled file alone.
const isSuite = process.env.TEST_SUITE !== undefined;

export default {
  files: [isSuite ? 'dist/tests/runner/ava-suite.js' : 'dist/tests/**/*.test.js'],
  // Ends a test that hangs, as tests/support/hang-guard.ts does for tap.
  timeout: '30m',
  // Native addons do not load in several threads of one process.
  workerThreads: false,
  nodeArguments: [
    '--enable-source-maps',
    // Tests make much short-lived garbage, and a larger heap collects it less often.
    '--min-semi-space-size=32',
    '--max-semi-space-size=32',
    '--initial-old-space-size=512',
    // Other tests keep the remaining cores busy.
    '--single-threaded-gc',
    // Tests keep reaching new branches, which discards optimised code. With inlining, compiling costs as much as running.
    '--no-turbo-inlining',
    ...(isSuite ? ['--conditions=suite'] : []),
  ],
};
