/** The fault server of a cluster whose hosts are network namespaces. */
import { readFileSync } from 'node:fs';
import { runFaultServer } from '../../../src/tools/faults/fault-server.js';
import { runCommand } from './command-runner.js';
import { openNetnsBackEnd } from './netns-back-end.js';
import type { NetnsServerConfig } from './network.js';

runFaultServer(
  (path) => JSON.parse(readFileSync(path, 'utf8')) as NetnsServerConfig,
  ({ netns, hosts }) => openNetnsBackEnd(netns, hosts, runCommand),
);
