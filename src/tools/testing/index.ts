/** The public API of `ringraft/testing`. */
export {
  startTestCluster,
  type TestBucket,
  type TestCluster,
  type TestClusterOptions,
  type TestConnectOptions,
  type TestIndex,
  type TestLogin,
  type TestSecurity,
  type TestShard,
} from './test-cluster.js';
