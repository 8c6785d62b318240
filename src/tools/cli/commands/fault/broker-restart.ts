/** kvctl fault broker-restart: stops the nats-server of a node, and restarts it when the fault is healed. */
import type { CliCommand } from '../../frame/command.js';
import { nodeFaultCommand } from './fault-injection.js';

export const brokerRestart: CliCommand = nodeFaultCommand(
  'broker-restart',
  'Stop the nats-server of a node; healing restarts it',
  ['n1 --for 2s', 'down for two seconds'],
);
