/** Buckets that follow a bucket of another cluster (docs/mirrors.md). */

/** A key of such a bucket as the other site has it, in the form in which nodes keep it. */
export type TakenKey = { readonly key: Buffer; readonly value: Buffer };

/** How far each mirror is stands here, in keys that share a shard with the data that they speak of. */
export const mirrorsBucket = 'ringraft-mirrors';

/** What a bucket follows. One with leaders takes no other writes then. */
export type Mirroring = {
  /** A name among the `remotes` of the nodes' configurations, or addresses of NATS servers. */
  readonly from: string;
  readonly bucket: string;
};
