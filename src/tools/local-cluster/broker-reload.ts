/** Makes the nats-servers of a secured local cluster apply a changed configuration, such as a new application's login. */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { pause } from '../../base/index.js';
import { fileNames, readSecurityState } from '../security/index.js';
import { logPathOf } from './paths.js';
import type { LocalSystem } from './processes.js';
import { changeState, type LocalBroker, type LocalState } from './state.js';

const reloadTimeoutMs = 5000;
const pollMs = 20;

/** `problem` says why the file at `path` may not be in effect. */
export type BrokerReload = { readonly path: string; readonly problem: string | undefined };

/** Returns the problem, if there is one. nats-server reports the outcome of a reload only in its log. */
async function reloadBroker(
  stateDirectory: string,
  broker: LocalBroker,
  { processes, clock }: LocalSystem,
): Promise<string | undefined> {
  const logPath = logPathOf(stateDirectory, broker.name);
  const logBytes = statSync(logPath, { throwIfNoEntry: false })?.size;
  if (!processes.signal(broker, 'SIGHUP')) return undefined;
  const deadlineMs = clock.nowMs() + reloadTimeoutMs;
  while (logBytes !== undefined && clock.nowMs() < deadlineMs) {
    await pause(clock, pollMs);
    const newLines = readFileSync(logPath).subarray(logBytes).toString();
    const failure = /Failed to reload server configuration: (.*)/.exec(newLines)?.[1];
    if (failure !== undefined || newLines.includes('Reloaded server configuration')) return failure;
  }
  return `${logPath} does not confirm the reload`;
}

/** Returns undefined if the cluster is not secured, or if the file is the one that its servers have read. */
export async function reloadChangedBrokers(
  stateDirectory: string,
  { secureDirectory, brokers, startedAtMs, reloadedConfigMs = startedAtMs }: LocalState,
  system: LocalSystem,
): Promise<BrokerReload | undefined> {
  if (secureDirectory === undefined) return undefined;
  const path = join(secureDirectory, fileNames.server);
  const changedMs = statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  if (changedMs <= reloadedConfigMs) return undefined;
  if ((readSecurityState(secureDirectory).leafLoginChangedMs ?? 0) > startedAtMs)
    return { path, problem: 'a login with leaf connections has changed, and a reload would not end them' };
  const problems = await Promise.all(brokers.map((broker) => reloadBroker(stateDirectory, broker, system)));
  const problem = problems.find((text) => text !== undefined);
  if (problem === undefined) changeState(stateDirectory, (state) => ({ ...state, reloadedConfigMs: changedMs }));
  return { path, problem };
}
