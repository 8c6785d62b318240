/**
 * Fault injection for one node, controlled through files: `FILE` has the requested faults, and `FILE.report` those that
 * the node reports as active. Both are JSON and are replaced atomically, so a reader never sees a partial file.
 */
import { randomUUID } from 'node:crypto';
import { readFile, rename, rm, writeFile } from 'node:fs/promises';
import { messageOf, RingraftError } from '../../base/index.js';

/**
 * Faults injected inside the node's process, which need no network tools or root. kvd reads them from a file
 * (`--faults`).
 */
export type NodeFaults = {
  readonly disk?: {
    /** New log segments are refused as by a full disk (ENOSPC). */
    readonly full?: boolean;
    /** Added to the duration of every durable write. */
    readonly writeDelayMs?: number;
  };
  /** Added to the wall clock. The monotonic clock is unaffected, as when a real clock is set. */
  readonly clockOffsetMs?: number;
};

/** What kvd writes to `<file>.seen`, so that the injecting tool can confirm that a fault is active. */
export type ActiveFaultsReport = {
  readonly pid: number;
  readonly inForce: NodeFaults;
  /** The numbers of writes that faults have refused and delayed since the process started. */
  readonly refusedWrites: number;
  readonly delayedWrites: number;
  readonly wallMs: number;
};

/** Twenty years. The shifted clock must stay after 1970, where log timestamps begin. */
const maxClockOffsetMs = 20 * 365 * 86_400_000;
const maxWriteDelayMs = 3_600_000;

export const faultsReportPathOf = (path: string): string => `${path}.seen`;

type JsonFields = Readonly<Record<string, unknown>>;

function checkedFields(value: unknown, name: string, knownFields: readonly string[]): JsonFields {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    throw invalidFaultsError(`${name} must be an object`);
  const unknownField = Object.keys(value).find((field) => !knownFields.includes(field));
  if (unknownField !== undefined)
    throw invalidFaultsError(`${name} has an unknown field ${unknownField}; valid fields: ${knownFields.join(', ')}`);
  return value as JsonFields;
}

const invalidFaultsError = (reason: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `invalid node faults: ${reason}`);

function checkedNumber(value: unknown, name: string, min: number, max: number): number | undefined {
  if (value === undefined) return undefined;
  if (typeof value !== 'number' || !(value >= min && value <= max))
    throw invalidFaultsError(`${name} must be a number from ${min} to ${max}`);
  return value;
}

/** Throws BAD_REQUEST with a description of the mistake. */
export function parseNodeFaults(text: string): NodeFaults {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw invalidFaultsError(messageOf(cause));
  }
  const fields = checkedFields(value, 'the file', ['disk', 'clockOffsetMs']);
  const clockOffsetMs = checkedNumber(fields.clockOffsetMs, 'clockOffsetMs', -maxClockOffsetMs, maxClockOffsetMs);
  const disk = fields.disk === undefined ? {} : checkedFields(fields.disk, 'disk', ['full', 'writeDelayMs']);
  const { full } = disk;
  if (full !== undefined && typeof full !== 'boolean') throw invalidFaultsError('disk.full must be true or false');
  return mergeNodeFaults([
    {
      disk: {
        full: full === true,
        writeDelayMs: checkedNumber(disk.writeDelayMs, 'disk.writeDelayMs', 0, maxWriteDelayMs) ?? 0,
      },
      clockOffsetMs: clockOffsetMs ?? 0,
    },
  ]);
}

/** Combines faults. Delays and offsets add up, and settings without effect are omitted. */
export function mergeNodeFaults(faultSets: readonly NodeFaults[]): NodeFaults {
  const full = faultSets.some(({ disk }) => disk?.full === true);
  const writeDelayMs = faultSets.reduce((sum, { disk }) => sum + (disk?.writeDelayMs ?? 0), 0);
  const clockOffsetMs = faultSets.reduce((sum, faults) => sum + (faults.clockOffsetMs ?? 0), 0);
  const disk = { ...(full ? { full } : {}), ...(writeDelayMs > 0 ? { writeDelayMs } : {}) };
  return {
    ...(Object.keys(disk).length > 0 ? { disk } : {}),
    ...(clockOffsetMs !== 0 ? { clockOffsetMs } : {}),
  };
}

export const writeNodeFaults = (path: string, faults: NodeFaults): Promise<void> => writeAtomically(path, faults);

export const writeActiveFaultsReport = (path: string, report: ActiveFaultsReport): Promise<void> =>
  writeAtomically(faultsReportPathOf(path), report);

/**
 * Returns the latest report of the node that reads its faults from `path`, or undefined if it has not written one yet.
 */
export async function readActiveFaultsReport(path: string): Promise<ActiveFaultsReport | undefined> {
  const text = await readFileIfExists(faultsReportPathOf(path));
  return text === undefined ? undefined : (JSON.parse(text) as ActiveFaultsReport);
}

export async function readFileIfExists(path: string): Promise<string | undefined> {
  try {
    return await readFile(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}

/** Replaces the file atomically, even if there are concurrent writers. */
async function writeAtomically(path: string, value: NodeFaults | ActiveFaultsReport): Promise<void> {
  const tempPath = `${path}.${randomUUID()}`;
  try {
    await writeFile(tempPath, `${JSON.stringify(value, undefined, 2)}\n`);
    await rename(tempPath, path);
  } catch (error) {
    await rm(tempPath, { force: true });
    throw error;
  }
}
