/**
 * The cluster and bucket that an object of the SDK came from. A request has only the object's name, which would mean
 * another bucket or lease if a store of another cluster sent it.
 */
import { RingraftError } from '../../base/index.js';

/** The id distinguishes clusters of the same name. It is undefined if the nodes have not told it to this login. */
export type ClusterIdentity = { readonly name: string; readonly id: string | undefined };

export type Origin = { readonly cluster: ClusterIdentity | undefined; readonly bucket: string };

/** The property that holds an `Origin`. All copies of the library in a process share it, so both must keep their form. */
export const originKey: unique symbol = Symbol.for('ringraft.origin');

/** Undefined for an object that the program has built itself. */
export const originOf = (object: object): Origin | undefined => (object as { [originKey]?: Origin })[originKey];

const describeCluster = ({ name, id }: ClusterIdentity): string => (id === undefined ? name : `${name} (id ${id})`);

/** Throws an error with `code` if the two clusters are known to differ. `subject` names the object, as in "bucket orders". */
export function refuseOtherCluster(
  code: RingraftError['code'],
  subject: string,
  cluster: ClusterIdentity | undefined,
  ownCluster: ClusterIdentity | undefined,
  fields: RingraftError['fields'],
): void {
  if (cluster === undefined || ownCluster === undefined) return;
  const hasOtherId = cluster.id !== undefined && ownCluster.id !== undefined && cluster.id !== ownCluster.id;
  if (cluster.name === ownCluster.name && !hasOtherId) return;
  const message = `${subject} belongs to another cluster, ${describeCluster(cluster)}, but this store is connected to ${describeCluster(ownCluster)}. Get it from this store`;
  throw new RingraftError(code, message, { fields });
}
