/** The version of the nats-server that tests start. */
import { execFileSync } from 'node:child_process';
import { findNatsBinary } from './nats-server.js';

export const natsVersion =
  /\d+\.\d+\.\d+/.exec(execFileSync(findNatsBinary(), ['-v'], { encoding: 'utf8' }))?.[0] ?? '';

export const hasNatsVersion = (min: string): boolean => natsVersion.localeCompare(min, 'en', { numeric: true }) >= 0;
