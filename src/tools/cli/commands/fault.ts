/** kvctl fault: the fault injection subcommands, in help order. */
import type { CommandGroup } from '../frame/command.js';
import { bridge } from './fault/bridge.js';
import { brokerRestart } from './fault/broker-restart.js';
import { clockJump } from './fault/clock-jump.js';
import { diskFull } from './fault/disk-full.js';
import { diskSlow } from './fault/disk-slow.js';
import { flaky } from './fault/flaky.js';
import { heal } from './fault/heal.js';
import { isolate } from './fault/isolate.js';
import { kill } from './fault/kill.js';
import { ls } from './fault/ls.js';
import { majoritiesRing } from './fault/majorities-ring.js';
import { oneWay } from './fault/one-way.js';
import { pause } from './fault/pause.js';
import { probe } from './fault/probe.js';
import { reset } from './fault/reset.js';
import { slowConsumer } from './fault/slow-consumer.js';
import { split } from './fault/split.js';
import { throttle } from './fault/throttle.js';

export const fault: CommandGroup = {
  name: 'fault',
  describe: 'Inject faults into the local cluster: partitions, crashes, disk faults and clock skew',
  commands: [
    split,
    isolate,
    bridge,
    majoritiesRing,
    oneWay,
    flaky,
    throttle,
    reset,
    slowConsumer,
    kill,
    pause,
    brokerRestart,
    diskFull,
    diskSlow,
    clockJump,
    heal,
    ls,
    probe,
  ],
};
