/** The environment of every test process, whichever command starts it. */
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { withoutAws } from '../../support/backup/aws-environment.js';
import { testSeed } from '../../support/seed.js';

/** This directory does not exist, so the AWS SDK finds no profile in it. */
const awsHome = join(tmpdir(), `ringraft-no-aws-${process.pid}`);

/** All child processes get the same seed, even if it is random. `kvctl up` takes a free port instead of 4222. */
export const testEnvironment = (env: NodeJS.ProcessEnv): NodeJS.ProcessEnv => ({
  ...withoutAws(env, awsHome),
  TEST_SEED: String(testSeed),
  RINGRAFT_DEFAULT_PORT: '0',
});

/** Replaces the environment of this process, which its children inherit. */
export function replaceEnvironment(env: NodeJS.ProcessEnv): void {
  for (const name of Object.keys(process.env)) if (!(name in env)) delete process.env[name];
  Object.assign(process.env, env);
}
