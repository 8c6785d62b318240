/** Reads and validates the saved benchmark result that `--compare-to` names. */
import * as z from 'zod';
import { messageOf, RingraftError, readTextFile } from '../../../base/index.js';
import { problemsOf } from '../../../protocol/config/index.js';
import { benchFormat } from './result.js';

const metricSchema = z.number().nonnegative();

/** The fields that a comparison needs. Other fields in the file are ignored. */
const earlierRunSchema = z.object({
  format: z.literal(benchFormat),
  version: z.string(),
  date: z.iso.datetime(),
  setting: z.record(z.string(), z.union([z.string(), z.number()])),
  isInterrupted: z.boolean(),
  perSecond: metricSchema,
  failed: metricSchema,
  unknown: metricSchema,
  latencyMs: z.object({
    mean: metricSchema,
    p50: metricSchema,
    p90: metricSchema,
    p99: metricSchema,
    p999: metricSchema,
    max: metricSchema,
  }),
});

export type EarlierRun = z.infer<typeof earlierRunSchema>;

/** Throws BAD_REQUEST, with the reason, if the text is not a benchmark result. */
export function parseEarlierRun(text: string, source: string): EarlierRun {
  const invalidResultError = (reason: string, cause?: unknown): RingraftError =>
    new RingraftError('BAD_REQUEST', `${source} must be the output of kvctl bench -o json: ${reason}`, { cause });
  let input: unknown;
  try {
    input = JSON.parse(text);
  } catch (cause) {
    throw invalidResultError(text.trim() === '' ? 'it is empty' : 'it is not JSON', cause);
  }
  const parsed = earlierRunSchema.safeParse(input);
  if (parsed.success) return parsed.data;
  // Report one problem only, preferably a wrong `format`, which explains all the others.
  const problems = problemsOf(parsed.error, input, {});
  const problem = problems.find(({ path }) => path === 'format') ?? problems[0];
  throw invalidResultError(`${problem?.path}: ${problem?.message}`);
}

export function readEarlierRun(path: string): EarlierRun {
  let text: string;
  try {
    text = readTextFile(path);
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `cannot read ${path}: ${messageOf(cause)}`, { cause });
  }
  return parseEarlierRun(text, path);
}
