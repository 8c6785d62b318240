/** kvctl fault broker-restart: stops the nats-server of a node, and restarts it when the fault is healed. */
import type { Command } from '../../frame/command.js';
import { ofNode } from '../../parts/fault-injection.js';

export const brokerRestart: Command = ofNode('broker-restart', 'End the nats-server of a node; healed: started again', [
  'n1 --for 2s',
  'away for two seconds',
]);
