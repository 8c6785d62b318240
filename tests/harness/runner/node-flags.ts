/** Tests keep reaching new branches, which discards optimised code. With inlining, compiling costs as much as running. */
export const compilerFlags: readonly string[] = ['--no-turbo-inlining'];

/** The flags of Node in every test process. */
export const nodeFlags: readonly string[] = [
  '--enable-source-maps',
  // Tests make much short-lived garbage, and a larger heap collects it less often.
  '--min-semi-space-size=32',
  '--max-semi-space-size=32',
  '--initial-old-space-size=512',
  // Other tests keep the remaining cores busy.
  '--single-threaded-gc',
  ...compilerFlags,
];

const kvdPreload = `if (process.argv[1]?.endsWith('/kvd.js'))
  process.getBuiltinModule('node:v8').setFlagsFromString('${compilerFlags.join(' ')}')`;

/** In `NODE_OPTIONS`, which does not accept those flags, this gives them to every kvd, also if `kvctl up` starts it. */
export const kvdNodeOption = `--import=data:text/javascript,${encodeURIComponent(kvdPreload)}`;
