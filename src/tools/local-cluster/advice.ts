/** Builds the command lines that messages suggest, so that they reach the right local cluster from the working directory. */
import { basename, dirname } from 'node:path';
import { shellQuote } from '../../base/text/index.js';
import { stateDirectoryName } from './state-search.js';

/** Each command is the words after `kvctl`. */
export function commandLineFor(stateDirectory: string, ...commands: readonly string[]): string {
  const isDefaultDirectory = basename(stateDirectory) === stateDirectoryName;
  const project = dirname(stateDirectory);
  const cdCommand = isDefaultDirectory && project !== process.cwd() ? [`cd ${shellQuote(project)}`] : [];
  const option = isDefaultDirectory ? '' : ` --state-dir ${shellQuote(stateDirectory)}`;
  return [...cdCommand, ...commands.map((command) => `kvctl ${command}${option}`)].join(' && ');
}
