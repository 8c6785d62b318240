/** The keys, certificates and NATS permissions of a secured cluster. */
export { createAccountDirectory, type ExistingServers } from './account-directory.js';
export { changeSecureDirectory, createSecureDirectory, listenAddressOf } from './directory.js';
export {
  type Application,
  bucketsWithoutPulls,
  grantText,
  isGranted,
  parseApplications,
  parseGrant,
  parseName,
} from './grants.js';
export { configFileOf, fileNames, type SecureChange, type SecuredDirectory, usersFileOf } from './logins.js';
export { accountAdditionsText, leafBlockAt, userReferences } from './nats-config.js';
export { applicationUser, bucketOperations, isMultiBucketTxnSubject, type UserName } from './permissions.js';
export { type RefreshedUser, type RefreshResult, refreshSecureDirectory } from './refresh.js';
export { readSecurityState, type SecurityState } from './state.js';
export { maxBucketsPerTransaction } from './transaction-grants.js';
