/** Mirrors: buckets that replicate a bucket of another cluster (docs/internals/recovery.md, "Mirrors"). */

/** A key of a leaderless bucket with its state at the other site, in the nodes' storage format. */
export type TakenKey = { readonly key: Buffer; readonly value: Buffer };

/**
 * The bucket that stores each mirror's progress. Each progress key is in the same shard as the data that it describes.
 */
export const mirrorsBucket = 'ringraft-mirrors';

/** The source of a mirror. Unless it is leaderless, a mirror accepts writes only from its source. */
export type Mirroring = {
  /** The name of one of the `remotes` in the nodes' configuration, or addresses of NATS servers. */
  readonly from: string;
  readonly bucket: string;
};
