/** The keys, certificates and NATS permissions of a secured cluster. */
export {
  changeSecureDirectory,
  configFileOf,
  createSecureDirectory,
  fileNames,
  type SecureChange,
  type SecuredDirectory,
} from './directory.js';
export { type Application, grantText, parseApplications, parseGrant, parseName } from './grants.js';
export { leafBlockAt } from './nats-config.js';
export { applicationUser, bucketOperations, isMultiBucketTxnSubject, type UserName } from './permissions.js';
export { type RefreshedUser, type RefreshResult, refreshSecureDirectory } from './refresh.js';
export { readSecurityState, type SecurityState } from './state.js';
export { maxBucketsPerTransaction } from './transaction-grants.js';
