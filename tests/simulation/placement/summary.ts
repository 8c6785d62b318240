/** Summarizes the cases: for each size and step, the worst result over all zones and weights. */
import { type PlacementCase, type PlacementStep, type StepName, stepNames } from './sequence.js';

export type CaseResult = { readonly given: PlacementCase; readonly steps: readonly PlacementStep[] };

export type PlacementRow = {
  readonly nodes: number;
  readonly shards: number;
  readonly step: StepName;
  readonly plans: number;
  readonly highest: number;
  readonly lowest: number;
  readonly deviation: number;
  readonly moved: number;
  readonly ideal: number;
  /** The worst ratio of any plan, or null if nothing had to move. */
  readonly ratio: number | null;
  readonly zoneViolations: number;
  /** Only for steps in which all nodes have the same weight. */
  readonly leaderRange: number;
  readonly leaderFurthest: number;
  readonly planMs: number;
  readonly leadersMs: number;
};

const worst = (values: readonly number[]): number => values.reduce((max, value) => Math.max(max, value), 0);
const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** A fractional ideal is rounded up, since only whole replicas move. */
export const ratioOf = ({ moved, ideal }: Pick<PlacementStep, 'moved' | 'ideal'>): number | null =>
  ideal === 0 ? null : moved / Math.ceil(ideal);

export function summarize(results: readonly CaseResult[]): readonly PlacementRow[] {
  const sizes = new Map(results.map(({ given }) => [`${given.nodes} ${given.shards}`, given]));
  return [...sizes.values()].flatMap(({ nodes, shards }) => {
    const sizeResults = results.filter(({ given }) => given.nodes === nodes && given.shards === shards);
    return stepNames.flatMap((step): readonly PlacementRow[] => {
      const matchingSteps = sizeResults.flatMap(({ given, steps }) =>
        steps.filter(({ name }) => name === step).map((stepResult) => ({ ...stepResult, weights: given.weights })),
      );
      if (matchingSteps.length === 0) return [];
      const valuesOf = (value: (stepResult: PlacementStep) => number): readonly number[] => matchingSteps.map(value);
      const ratios = matchingSteps.map(ratioOf).filter((ratio) => ratio !== null);
      return [
        {
          nodes,
          shards,
          step,
          plans: matchingSteps.length,
          highest: worst(valuesOf(({ highest }) => highest)),
          lowest: Math.min(...valuesOf(({ lowest }) => lowest)),
          deviation: worst(valuesOf(({ deviation }) => deviation)),
          moved: sum(valuesOf(({ moved }) => moved)),
          ideal: sum(valuesOf(({ ideal }) => ideal)),
          ratio: ratios.length === 0 ? null : worst(ratios),
          zoneViolations: sum(valuesOf(({ zoneViolations }) => zoneViolations)),
          leaderRange: worst(
            matchingSteps
              .filter(({ name, weights }) => weights === 'equal' && !isReweighted(name))
              .map((stepResult) => stepResult.leaderRange),
          ),
          leaderFurthest: worst(valuesOf(({ leaderFurthest }) => leaderFurthest)),
          planMs: worst(valuesOf(({ planMs }) => planMs)),
          leadersMs: worst(valuesOf(({ leadersMs }) => leadersMs)),
        },
      ];
    });
  });
}

/** Weights differ from the reweighting step on. */
const isReweighted = (name: StepName): boolean => stepNames.indexOf(name) >= stepNames.indexOf('weights change');
