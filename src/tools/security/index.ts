export {
  changeSecureDirectory,
  configFileOf,
  createSecureDirectory,
  fileNames,
  type SecureChange,
  type Secured,
} from './directory.js';
export { type Application, grantText, parseApplications, parseName } from './grants.js';
export { applicationUser, type UserName } from './permissions.js';
export { type Refreshed, type RefreshedUser, refreshSecureDirectory } from './refresh.js';
