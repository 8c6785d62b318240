/** The credentials of kvctl for the local cluster: if that is secured, kvctl connects as its administrator. */
import { join } from 'node:path';
import { type ClusterConfig, loadConfig } from '../../protocol/config/index.js';
import { configFileOf } from '../security/index.js';
import type { LocalState } from './state.js';

/** Returns undefined if the cluster is not secured, so that any user of this machine may connect. */
export const localAdminConfig = ({ secureDirectory }: LocalState): ClusterConfig | undefined =>
  secureDirectory === undefined ? undefined : loadConfig(join(secureDirectory, configFileOf('admin')));
