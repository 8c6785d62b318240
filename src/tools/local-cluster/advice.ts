/** Builds the command lines that messages suggest, so that they reach the right local cluster from the working directory. */
import { basename, dirname } from 'node:path';
import { shellWord } from '../../base/text/index.js';
import { stateDirectoryName } from './state-search.js';

/** Each command is the words after `kvctl`. */
export function commandLineFor(stateDirectory: string, ...commands: readonly string[]): string {
  const isUsual = basename(stateDirectory) === stateDirectoryName;
  const project = dirname(stateDirectory);
  const move = isUsual && project !== process.cwd() ? [`cd ${shellWord(project)}`] : [];
  const option = isUsual ? '' : ` --state-dir ${shellWord(stateDirectory)}`;
  return [...move, ...commands.map((command) => `kvctl ${command}${option}`)].join(' && ');
}
