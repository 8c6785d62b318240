/** The names of the benchmark's cluster and bucket, shared by the peer and its client. */
export const clusterName = 'compare';
export const bucketName = 'compare';
