/** How many random cases a test runs: all of them with `TEST_FULL=1`, as in `.ci/run`, and otherwise a sample. */
const fullRunSetting = process.env.TEST_FULL ?? '0';
if (fullRunSetting !== '0' && fullRunSetting !== '1')
  throw new Error(`TEST_FULL must be 0 or 1, not "${fullRunSetting}"`);

export const isFullRun = fullRunSetting === '1';

const sampledShare = 0.1;
const minSampleCount = 3;

export function sampled(
  fullCount: number,
  sampleCount = Math.max(minSampleCount, Math.ceil(fullCount * sampledShare)),
): number {
  return isFullRun ? fullCount : Math.min(fullCount, sampleCount);
}
