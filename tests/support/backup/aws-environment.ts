/** Keeps the AWS SDK in a test away from the developer's account and from the instance metadata service. */
import { join } from 'node:path';

/** `env` without its AWS variables. Profiles are read from the files `config` and `credentials` in `directory`. */
export const withoutAws = (env: NodeJS.ProcessEnv, directory: string): NodeJS.ProcessEnv => ({
  ...Object.fromEntries(Object.entries(env).filter(([name]) => !name.startsWith('AWS_'))),
  AWS_EC2_METADATA_DISABLED: 'true',
  AWS_CONFIG_FILE: join(directory, 'config'),
  AWS_SHARED_CREDENTIALS_FILE: join(directory, 'credentials'),
});
