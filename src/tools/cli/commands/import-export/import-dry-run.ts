/** The parts of `kvctl import --dry-run`: what it learns about the cluster, and its preview of the records. */
import {
  hasCode,
  isRingraftError,
  notInClusterError,
  type RingraftError,
  unavailableCodes,
} from '../../../../base/index.js';
import { formatBytes, formatCount, pluralize } from '../../../../base/text/index.js';
import type { ClusterConfig } from '../../../../protocol/config/index.js';
import {
  type BadRecord,
  type DryRunTarget,
  type ImportedRecord,
  isBadRecord,
  type RecordGroups,
} from '../../../import-export/index.js';
import { escapeToOneLine } from '../../../terminal/index.js';
import { lookUpBucket } from '../../connection/bucket-lookup.js';
import type { Context } from '../../frame/context.js';
import { keyFields, valueFields } from '../../options/key-options.js';

export type DryRunLookup = {
  readonly target?: DryRunTarget;
  /** Why there is no target. A file can be tried without a cluster, and before its bucket is created. */
  readonly noTargetReason?: string;
};

/** `key` is as in `lookUpBucket`. */
export async function lookUpDryRunTarget(
  context: Context,
  firstKey: () => Promise<Buffer | undefined>,
): Promise<DryRunLookup> {
  try {
    const { timeoutMs } = context;
    const client = await context.connectKeyClient();
    const isApplication = (await context.connectApplication()) !== undefined;
    const { bucket } = await lookUpBucket(context, context.args.bucket, isApplication ? await firstKey() : undefined);
    if (bucket === undefined)
      return { noTargetReason: notInClusterError(context.cluster, 'bucket', context.args.bucket).message };
    const shards = isApplication ? undefined : (await (await context.connect()).map(timeoutMs)).map.shards;
    const { maxPayloadBytes } = client;
    // A file that names no nodes was written for a client, and does not have their limits.
    const config: Partial<ClusterConfig> | undefined = context.connectionSettings.config;
    const configuredLimits = isApplication || (config?.nodes?.length ?? 0) === 0 ? undefined : config?.limits;
    return {
      target: {
        client,
        bucket,
        shards,
        maxPayloadBytes,
        configured: configuredLimits,
        timeoutMs: context.stallTimeoutMs,
      },
    };
  } catch (error) {
    if (!hasCode(error, unavailableCodes, 'CONFIG')) throw error;
    return { noTargetReason: error.message };
  }
}

const maxPreviewRecords = 3;
const maxPreviewTextLength = 60;
const maxPreviewJsonLength = 500;
const maxShownRefusals = 10;

function quoteTruncated(text: string): string {
  const quoted = JSON.stringify(text);
  return quoted.length > maxPreviewTextLength ? `${quoted.slice(0, maxPreviewTextLength)}...` : quoted;
}

/** A JSON object or list is not quoted, so that the types of its fields can be seen. */
function previewValue(text: string): string {
  if (!/^[{[]/.test(text) || !/[}\]]$/.test(text)) return quoteTruncated(text);
  return escapeToOneLine(text.length > maxPreviewJsonLength ? `${text.slice(0, maxPreviewJsonLength)}...` : text);
}

/** Counts the records that could be read, and keeps the first ones. */
export class ImportPreview {
  private count = 0;
  private bytes = 0;
  private readonly firstRecords: ImportedRecord[] = [];

  async *observe(groups: RecordGroups): RecordGroups {
    for await (const group of groups) {
      for (const record of group) {
        if (isBadRecord(record) || record.key.length === 0) continue;
        this.count++;
        this.bytes += record.key.length + record.value.length;
        if (this.firstRecords.length < maxPreviewRecords) this.firstRecords.push(record);
      }
      yield group;
    }
  }

  get fields(): object {
    const firstRecords = this.firstRecords.map((record) => ({
      ...keyFields(record.key),
      ...valueFields(record.value),
    }));
    return { records: this.count, bytes: this.bytes, first: firstRecords };
  }

  text(context: Context): string {
    const lines = this.firstRecords.map(
      ({ key, value }) => `  ${quoteTruncated(context.keyText(key))} = ${previewValue(context.valueText(value))}`,
    );
    return `${pluralize(this.count, 'record')}, ${formatBytes(this.bytes)}\n${lines.join('\n')}\n`;
  }
}

/** The records that would stop an import without `--skip-errors`. A dry run reads on, to report all of them at once. */
export class RejectedRecords {
  count = 0;
  /** Those with the lowest lines, in the order of the file. */
  private firstRejects: readonly Pick<BadRecord, 'line' | 'error'>[] = [];

  readonly add = ({ line, error }: BadRecord): void => {
    this.count++;
    this.firstRejects = [...this.firstRejects, { line, error }]
      .sort((a, b) => a.line - b.line)
      .slice(0, maxShownRefusals);
  };

  /** The error that would stop the import, given the one that ended the dry run. */
  firstErrorOr(failure: unknown): unknown {
    const [firstReject] = this.firstRejects;
    const isRejectAfterFailure =
      isRingraftError(failure, 'BUCKET_FULL') &&
      Number((failure as RingraftError).fields.line) < (firstReject?.line ?? 0);
    return firstReject === undefined || isRejectAfterFailure ? failure : firstReject.error;
  }

  /** Lists the refusals, unless the command's error says it all. */
  text(failure: unknown): string {
    if (this.count + Number(failure !== undefined) < 2) return '';
    const omittedCount = this.count - this.firstRejects.length;
    const reasons = [
      ...this.firstRejects.map(({ error }) => error.message),
      ...(omittedCount === 0 ? [] : [`and ${formatCount(omittedCount)} more`]),
      ...(failure instanceof Error ? [`the check stopped early: ${failure.message}`] : []),
    ];
    return `${pluralize(this.count, 'record')} would be rejected. Correct the file, or use --skip-errors FILE:\n  ${reasons.join('\n  ')}\n`;
  }
}
