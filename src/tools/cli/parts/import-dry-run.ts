/** The parts of `kvctl import --dry-run`: what it learns about the cluster, and its preview of the records. */
import { hasCode, isRingraftError, notInCluster, type RingraftError, unavailableCodes } from '../../../base/index.js';
import { counted, formatBytes, formatCount } from '../../../base/text/index.js';
import type { ClusterConfig } from '../../../protocol/config/index.js';
import {
  type BadRecord,
  type DryRunTarget,
  type Groups,
  type ImportedRecord,
  isBad,
} from '../../import-export/index.js';
import { inOneLine } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';
import { bucketFacts } from './bucket-facts.js';
import { keyFields, valueFields } from './key-options.js';

export type FoundTarget = {
  readonly target?: DryRunTarget;
  /** Why the cluster could not be asked. A file can be tried without a cluster. */
  readonly unreachable?: string;
  readonly missingBucket?: RingraftError;
};

/** `key` is as in `bucketFacts`. */
export async function findTarget(context: Context, key: () => Promise<Buffer | undefined>): Promise<FoundTarget> {
  try {
    const { timeoutMs } = context;
    const client = await context.connectKeys();
    const isApplication = (await context.connectApplication()) !== undefined;
    const { bucket } = await bucketFacts(context, context.args.bucket, isApplication ? await key() : undefined);
    if (bucket === undefined) return { missingBucket: notInCluster(context.cluster, 'bucket', context.args.bucket) };
    const shards = isApplication ? undefined : (await (await context.connect()).map(timeoutMs)).map.shards;
    const { maxPayloadBytes } = client as { readonly maxPayloadBytes?: number };
    // A file that names no nodes was written for a client, and does not have their limits.
    const config: Partial<ClusterConfig> | undefined = context.login.config;
    const configured = isApplication || (config?.nodes?.length ?? 0) === 0 ? undefined : config?.limits;
    return { target: { client, bucket, shards, maxPayloadBytes, configured, timeoutMs: context.stallTimeoutMs } };
  } catch (error) {
    if (!hasCode(error, unavailableCodes, 'CONFIG')) throw error;
    return { unreachable: error.message };
  }
}

const maxShownRecords = 3;
const maxShownText = 60;
const maxShownJson = 500;
const maxShownRefusals = 10;

function shown(text: string): string {
  const written = JSON.stringify(text);
  return written.length > maxShownText ? `${written.slice(0, maxShownText)}...` : written;
}

/** A JSON object or list is not quoted, so that the types of its fields can be seen. */
function shownValue(text: string): string {
  if (!/^[{[]/.test(text) || !/[}\]]$/.test(text)) return shown(text);
  return inOneLine(text.length > maxShownJson ? `${text.slice(0, maxShownJson)}...` : text);
}

/** Counts the records that could be read, and keeps the first ones. */
export class Preview {
  private count = 0;
  private bytes = 0;
  private readonly first: ImportedRecord[] = [];

  async *watch(groups: Groups): Groups {
    for await (const group of groups) {
      for (const record of group) {
        if (isBad(record) || record.key.length === 0) continue;
        this.count++;
        this.bytes += record.key.length + record.value.length;
        if (this.first.length < maxShownRecords) this.first.push(record);
      }
      yield group;
    }
  }

  get fields(): object {
    const first = this.first.map((record) => ({ ...keyFields(record.key), ...valueFields(record.value) }));
    return { records: this.count, bytes: this.bytes, first };
  }

  text(context: Context): string {
    const lines = this.first.map(
      ({ key, value }) => `  ${shown(context.keyText(key))} = ${shownValue(context.valueText(value))}`,
    );
    return `${counted(this.count, 'record')}, ${formatBytes(this.bytes)}\n${lines.join('\n')}\n`;
  }
}

/** The records that would stop an import without `--skip-errors`. A dry run reads on, to report all of them at once. */
export class Refusals {
  count = 0;
  /** Those with the lowest lines, in the order of the file. */
  private first: readonly Pick<BadRecord, 'line' | 'error'>[] = [];

  readonly take = ({ line, error }: BadRecord): void => {
    this.count++;
    this.first = [...this.first, { line, error }].sort((a, b) => a.line - b.line).slice(0, maxShownRefusals);
  };

  /** The error that would stop the import, given the one that ended the dry run. */
  firstOr(failure: unknown): unknown {
    const [first] = this.first;
    const isLater =
      isRingraftError(failure, 'BUCKET_FULL') && Number((failure as RingraftError).fields.line) < (first?.line ?? 0);
    return first === undefined || isLater ? failure : first.error;
  }

  /** Lists the refusals, unless the command's error says it all. */
  text(failure: unknown): string {
    if (this.count + Number(failure !== undefined) < 2) return '';
    const more = this.count - this.first.length;
    const reasons = [
      // The command's error repeats the first reason, with its command.
      ...this.first.map(({ error }, at) =>
        at === 0 && error === this.firstOr(failure)
          ? error.message.replace(/:\n {2}kvctl .*$/s, ' the command below')
          : error.message,
      ),
      ...(more === 0 ? [] : [`and ${formatCount(more)} more`]),
      ...(failure instanceof Error ? [`the check stopped early: ${failure.message}`] : []),
    ];
    return `${counted(this.count, 'record')} would be rejected. Correct the file, or use --skip-errors FILE:\n  ${reasons.join('\n  ')}\n`;
  }
}
