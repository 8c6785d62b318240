/** The directories of `tests` that `npm test` runs. `.ci/run` names these and more, and `npm run test:long` runs `long`. */
export const defaultTargets: readonly string[] = ['unit', 'conformance', 'simulation', 'packaging', 'system'];
