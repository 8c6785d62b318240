/** Whether the cost of an operation grew faster than its job. Pure. */

export type GrowthCost = {
  /** The processor time of the nodes and the client, less what they use when idle. */
  readonly processorMs: number;
  /** How far the resident memory of a node rose during the operation. */
  readonly addedMebibytes: number;
};

/** Caches, the garbage collector and a busy machine account for this factor. */
export const tolerance = 3;
/** Smaller costs are noise, so a ratio never divides by less. */
const minProcessorMs = 30;
const minMebibytes = 24;

export type GrowthRatios = { readonly processor: number; readonly memory: number; readonly isTooFast: boolean };

/** A job that grows tenfold leaves less to fixed costs, so its tolerance is smaller. */
export const maxRatioOf = (jobRatio: number): number => Math.max(tolerance, 2 * jobRatio);

/** `jobRatio`: how much more the operation has to do at the large size. */
export function growthOf(baseline: GrowthCost, large: GrowthCost, jobRatio: number): GrowthRatios {
  const ratio = (name: keyof GrowthCost, min: number): number =>
    Math.max(large[name], min) / Math.max(baseline[name], min);
  const processor = ratio('processorMs', minProcessorMs);
  const memory = ratio('addedMebibytes', minMebibytes);
  const maxRatio = maxRatioOf(jobRatio);
  return { processor, memory, isTooFast: processor > maxRatio || memory > maxRatio };
}
