/**
 * Goal and rules as in log-checker.ts. Method: a log with every kind of record on a real disk; cut at every byte of its last
 * batches and at every boundary of the others; every bit of every header flipped, and a sample of all bits.
 */
import { parseArgs } from 'node:util';
import { messageOf, type Random, randomBetween, seededRandom } from '../../../src/base/index.js';
import { runAndExit } from '../../support/program-runner.js';
import { freshSeed } from '../../support/seed.js';
import { checkBitFlip, checkTruncation, type DamageVerdict, lastBatch } from './log-checker.js';
import {
  batchesIn,
  batchHeaderBytes,
  type CommitState,
  type LogImage,
  recordHeaderBytes,
  segmentHeaderBytes,
  writeHistory,
} from './log-history.js';
import { ViolationLog } from './violations.js';

const usage = `npm run crash:log -- [options]: truncates and corrupts a write-ahead log, checks its recovery.
  --samples N    bits to flip besides those of the headers (20000)
  --seed N       seed of the random choices; printed when not given
  -o json        print the result as one JSON object
`;

const commitCount = 160;
const fullyTruncatedBatches = 40;
const progressIntervalMs = 5000;

type DamageOptions = { readonly samples: number; readonly seed: number; readonly json: boolean };
type VerdictCounts = { exact: number; reported: number; falseAlarms: number; lastBatchCut: number };

function parseOptions(args: readonly string[]): DamageOptions {
  const { values } = parseArgs({
    args: [...args],
    options: {
      samples: { type: 'string', default: '20000' },
      seed: { type: 'string', default: String(freshSeed()) },
      output: { type: 'string', short: 'o', default: 'table' },
      help: { type: 'boolean', short: 'h', default: false },
    },
  });
  if (values.help) {
    process.stdout.write(usage);
    process.exit(0);
  }
  const [samples, seed] = [Number(values.samples), Number(values.seed)];
  if (!Number.isInteger(samples) || samples < 1) throw new RangeError(`--samples ${values.samples}: a whole number`);
  if (!Number.isInteger(seed) || seed < 0) throw new RangeError(`--seed ${values.seed}: a whole number from 0 on`);
  if (!['table', 'json'].includes(values.output)) throw new RangeError(`-o ${values.output}: table or json`);
  return { samples, seed, json: values.output === 'json' };
}

/** The first bytes of every header, with their lengths: of segments, batches and records. */
function* headerRanges(image: LogImage): Generator<readonly [name: string, at: number, length: number]> {
  for (const name of image.keys()) yield [name, 0, segmentHeaderBytes];
  for (const { name, start, end } of batchesIn(image)) {
    yield [name, start, batchHeaderBytes];
    const bytes = image.get(name) as Buffer;
    for (
      let offset = start + batchHeaderBytes;
      offset < end;
      offset += recordHeaderBytes + bytes.readUInt32BE(offset)
    ) {
      yield [name, offset, recordHeaderBytes];
    }
  }
}

class DamageRun {
  readonly counts = { cuts: 0, headerBits: 0, sampledBits: 0 };
  readonly verdicts: VerdictCounts = { exact: 0, reported: 0, falseAlarms: 0, lastBatchCut: 0 };
  readonly violations: ViolationLog;
  private readonly random: Random;
  private nextProgressMs = performance.now() + progressIntervalMs;

  constructor(
    private readonly options: DamageOptions,
    private readonly stopSignal: AbortSignal,
  ) {
    this.random = seededRandom(options.seed);
    this.violations = new ViolationLog((text) => this.log(text));
  }

  private log(text: string): void {
    (this.options.json ? process.stderr : process.stdout).write(`${text}\n`);
  }

  private reportProgress(): void {
    this.stopSignal.throwIfAborted();
    if (performance.now() < this.nextProgressMs) return;
    this.nextProgressMs = performance.now() + progressIntervalMs;
    const { cuts, headerBits, sampledBits } = this.counts;
    this.log(`${cuts} cuts, ${headerBits} bits of headers, ${sampledBits} sampled bits`);
  }

  async run(): Promise<Readonly<Record<string, number>>> {
    const { samples, seed } = this.options;
    this.log(`seed ${seed}: writing ${commitCount} batches to a real disk`);
    const history = await writeHistory(this.random, commitCount);
    await this.truncateAll(history);
    await this.flipHeaders(history);
    for (let sample = 0; sample < samples; sample++) await this.flipRandomBit(history);
    const { image } = history.at(-1) as CommitState;
    const segmentsAtEnd = image.size;
    const stats = { seed, batches: commitCount, segmentsAtEnd, ...this.counts, ...this.verdicts };
    return { ...stats, violations: this.violations.count };
  }

  private async truncateAll(history: readonly CommitState[]): Promise<void> {
    for (const [index, commitState] of history.entries()) {
      const { start, end } = lastBatch(commitState.image);
      const stride = index >= history.length - fullyTruncatedBatches ? 1 : end - start;
      for (let truncateOffset = start; truncateOffset <= end; truncateOffset += stride) {
        this.reportProgress();
        const problem = await checkTruncation(history[index - 1], commitState, truncateOffset);
        if (problem !== undefined) this.violations.add(`after commit ${index + 1}: ${problem}`);
        this.counts.cuts++;
      }
    }
  }

  /** Flips the header bits of the final image of the history. */
  private async flipHeaders(history: readonly CommitState[]): Promise<void> {
    const index = history.length - 1;
    for (const [name, startOffset, length] of headerRanges((history[index] as CommitState).image)) {
      for (let bit = startOffset * 8; bit < (startOffset + length) * 8; bit++) {
        await this.flipBit(history, index, name, bit);
        this.counts.headerBits++;
      }
    }
  }

  /** Flips a random bit of a random file at a random point of the history. */
  private async flipRandomBit(history: readonly CommitState[]): Promise<void> {
    const index = randomBetween(this.random, 0, history.length - 1);
    const files = [...(history[index] as CommitState).image];
    const [name, bytes] = files[randomBetween(this.random, 0, files.length - 1)] as [string, Buffer];
    await this.flipBit(history, index, name, randomBetween(this.random, 0, bytes.length * 8 - 1));
    this.counts.sampledBits++;
  }

  private async flipBit(history: readonly CommitState[], index: number, name: string, bit: number): Promise<void> {
    this.reportProgress();
    this.recordVerdict(index, await checkBitFlip(history[index - 1], history[index] as CommitState, name, bit));
  }

  private recordVerdict(index: number, verdict: DamageVerdict): void {
    if (verdict === 'exact') this.verdicts.exact++;
    else if (verdict === 'reported') this.verdicts.reported++;
    else if (verdict === 'false alarm') this.verdicts.falseAlarms++;
    else if (verdict === 'last batch cut') this.verdicts.lastBatchCut++;
    else this.violations.add(`after commit ${index + 1}: ${verdict.violation}`);
  }
}

const labels: Readonly<Record<string, string>> = {
  segmentsAtEnd: 'segments at the end',
  headerBits: 'bits of headers flipped',
  sampledBits: 'bits sampled and flipped',
  exact: 'exactly as acknowledged',
  reported: 'lost and reported',
  falseAlarms: 'nothing lost, yet reported',
  lastBatchCut: 'last batch cut as if torn',
};

runAndExit({
  async run(stopSignal) {
    const options = parseOptions(process.argv.slice(2));
    const damageRun = new DamageRun(options, stopSignal);
    const found = await damageRun.run();
    const { violations } = damageRun;
    const rows = Object.entries(found).map(([name, value]) => {
      return `${(labels[name] ?? name).padEnd(28)}${String(value).padStart(12)}\n`;
    });
    process.stdout.write(options.json ? `${JSON.stringify({ ...found, found: violations.kept })}\n` : rows.join(''));
    return violations.count === 0 ? 0 : 1;
  },
  usageOf: (error) => (error instanceof RangeError || error instanceof TypeError ? messageOf(error) : undefined),
});
