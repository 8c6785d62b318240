/** Reads `kvctl mirror status`, and waits for a given status. */
import type { TestCluster } from './cluster.js';
import { until } from './until.js';

export type ShownMirror = {
  readonly bucket: string;
  readonly state: string;
  readonly node: string;
  readonly changes: number;
  readonly problem?: string;
  readonly otherBehindMs?: number | null;
};

/** Resolves with the first status of the bucket's mirror that is as wanted. */
export function untilMirror(
  cluster: TestCluster,
  bucket: string,
  isWanted: (mirror: ShownMirror) => boolean,
): Promise<ShownMirror> {
  return until(`mirror ${bucket} is so that ${isWanted}`, async () => {
    const { stdout, stderr } = await cluster.kvctl(['mirror', 'status', '-o', 'json']);
    const mirrors: readonly ShownMirror[] = stdout.length === 0 ? [] : JSON.parse(stdout.toString()).mirrors;
    const found = mirrors.find((mirror) => mirror.bucket === bucket);
    if (found !== undefined && isWanted(found)) return found;
    throw new Error(`${stdout}${stderr}`);
  });
}

export const follows = ({ state }: ShownMirror): boolean => state === 'follows';
