/** Reads `kvctl mirror status`, and waits for a given status. */
import type { TestCluster } from '../cluster.js';
import { until } from '../until.js';

export type MirrorStatusJson = {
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
  predicate: (mirror: MirrorStatusJson) => boolean,
): Promise<MirrorStatusJson> {
  return until(`mirror ${bucket} is so that ${predicate}`, async () => {
    const { stdout, stderr } = await cluster.kvctl(['mirror', 'status', '-o', 'json']);
    const mirrors: readonly MirrorStatusJson[] = stdout.length === 0 ? [] : JSON.parse(stdout.toString()).mirrors;
    const status = mirrors.find((mirror) => mirror.bucket === bucket);
    if (status !== undefined && predicate(status)) return status;
    throw new Error(`${stdout}${stderr}`);
  });
}

export const isFollowing = ({ state }: MirrorStatusJson): boolean => state === 'follows';
