/** Runs system commands behind an interface, so that tests can see what would be run. */
import { spawn } from 'node:child_process';
import { RingraftError } from '../../../src/base/index.js';

export type CommandResult = { readonly code: number; readonly stdout: string; readonly stderr: string };

export type CommandRunner = (command: readonly string[], input?: string) => Promise<CommandResult>;

/** The exit code that a shell uses for "command not found". */
const notFoundCode = 127;

export const runCommand: CommandRunner = ([program = '', ...args], input = '') =>
  new Promise((resolve) => {
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', 'pipe'] });
    const stdoutChunks: Buffer[] = [];
    const stderrChunks: Buffer[] = [];
    child.stdout.on('data', (chunk: Buffer) => stdoutChunks.push(chunk));
    child.stderr.on('data', (chunk: Buffer) => stderrChunks.push(chunk));
    // Write errors are ignored: if a program does not read its input, its exit code shows why.
    child.stdin.on('error', () => {});
    child.stdin.end(input);
    child.on('error', (error) => resolve({ code: notFoundCode, stdout: '', stderr: error.message }));
    child.on('close', (code) => {
      resolve({
        code: code ?? 1,
        stdout: Buffer.concat(stdoutChunks).toString(),
        stderr: Buffer.concat(stderrChunks).toString(),
      });
    });
  });

/** Returns the command's standard output. Throws BAD_REQUEST with its standard error if it fails. */
export async function mustRun(run: CommandRunner, command: readonly string[], input?: string): Promise<string> {
  const { code, stdout, stderr } = await run(command, input);
  if (code === 0) return stdout;
  throw new RingraftError('BAD_REQUEST', `\`${command.join(' ')}\` failed: ${stderr.trim() || `exit code ${code}`}`, {
    fields: { command },
  });
}
