/**
 * Goal: kvctl takes credentials for S3 from the sources that other AWS programs use, and renews them. Method: the bundled kvctl lists a
 * bucket. S3, STS and the container's endpoint are one server on loopback, and the home directory is temporary.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import t, { type Test } from '#tap';
import { packageRoot } from '../../../src/base/index.js';
import { S3Connection } from '../../../src/tools/backup-targets/s3-connection.js';
import { parseS3Location } from '../../../src/tools/backup-targets/s3-location.js';
import { withoutAws } from '../../support/backup/aws-environment.js';
import { errorDocument, S3Server, s3Env } from '../../support/backup/s3-server.js';

const secret = s3Env.AWS_SECRET_ACCESS_KEY;
const roleArn = 'arn:aws:iam::123456789012:role/backups';
const profileKeys = (profile: string, id: string): string =>
  `[${profile}]\naws_access_key_id = ${id}\naws_secret_access_key = ${secret}\n`;

async function setUp(t: Test) {
  const server = await S3Server.start();
  const home = mkdtempSync(join(tmpdir(), 'ringraft-aws-'));
  t.teardown(() => server.stop().then(() => rmSync(home, { recursive: true })));
  const state = {
    /** The access key of each request to S3. */
    keys: [] as string[],
    stsRequests: [] as Record<string, string>[],
    /** The next responses of STS. */
    stsRefusals: [] as [number, string][],
    isExpired: (_key: string): boolean => false,
  };
  let issued = 0;
  const issue = () => ({
    AccessKeyId: `issued-${++issued}`,
    SecretAccessKey: secret,
    Expiration: new Date(Date.now() + 3_600_000).toISOString(),
  });
  const stsResponse = (action: string | undefined): [number, string] => {
    const [status, code] = state.stsRefusals.shift() ?? [];
    if (status !== undefined) return [status, `<ErrorResponse>${errorDocument(String(code))}</ErrorResponse>`];
    const fields = Object.entries({ ...issue(), SessionToken: 'token' }).map(
      ([name, text]) => `<${name}>${text}</${name}>`,
    );
    const result = `<${action}Result><Credentials>${fields.join('')}</Credentials></${action}Result>`;
    return [200, `<${action}Response>${result}</${action}Response>`];
  };
  server.intercept = ({ method, url, headers }, response, body) => {
    const key = /Credential=([^/]+)/.exec(headers.authorization ?? '')?.[1] ?? '';
    if (url === '/container') response.end(JSON.stringify({ ...issue(), Token: 'token' }));
    else if (method === 'POST') {
      const form = Object.fromEntries(new URLSearchParams(body.toString()));
      state.stsRequests.push({ ...form, key });
      const [status, document] = stsResponse(form.Action);
      response.writeHead(status).end(document);
    } else {
      state.keys.push(key);
      if (state.isExpired(key)) response.writeHead(400).end(errorDocument('ExpiredToken'));
    }
    return response.writableEnded;
  };
  const write = (name: string, text: string): string => {
    writeFileSync(join(home, name), text);
    return join(home, name);
  };
  const list = (variables: NodeJS.ProcessEnv) => {
    const endpoints = { AWS_ENDPOINT_URL: server.url, AWS_ENDPOINT_URL_STS: server.url };
    const env = { ...withoutAws({ HOME: home }, home), ...endpoints, AWS_REGION: server.region, ...variables };
    const args = [join(packageRoot(), 'dist', 'bin', 'kvctl.js'), 'backup', 'ls', 's3://backups', '-o', 'json'];
    return new Promise<{ code: unknown; stderr: string }>((resolve) => {
      execFile(process.execPath, args, { env, cwd: home }, (error, _stdout, stderr) =>
        resolve({ code: error?.code ?? 0, stderr }),
      );
    });
  };
  return { server, state, write, list };
}

const succeeded = { code: 0, stderr: '' };

t.test('a profile gives keys and region, and keys in the environment come first', async (t) => {
  const { server, state, write, list } = await setUp(t);
  write('credentials', profileKeys('default', 'of-default') + profileKeys('backups', 'of-profile'));
  write(
    'config',
    `[default]\nregion = elsewhere\n[profile backups]\nregion = ${server.region}\nuse_fips_endpoint = true\n`,
  );
  t.same(await list({}), succeeded);
  t.same(await list({ AWS_PROFILE: 'backups', AWS_REGION: '' }), succeeded);
  t.same(await list({ ...s3Env, AWS_PROFILE: 'backups' }), succeeded);
  server.region = 'us-east-1';
  t.same(await list({ ...s3Env, AWS_REGION: '' }), succeeded, "the default profile's region is not for this server");
  t.same(state.keys, ['of-default', 'of-profile', 'reader', 'reader']);
});

// This sends no request: a failure must not lead to AWS.
t.test('a profile gives the endpoint, unless the environment has one', async (t) => {
  const { server, write } = await setUp(t);
  const config = write('config', `[default]\nendpoint_url = ${server.url}/of-profile\n`);
  t.intercept(process, 'env', { value: withoutAws({}, dirname(config)) });
  const endpointWith = async (env: NodeJS.ProcessEnv) =>
    (await S3Connection.open(parseS3Location('s3://backups', env))).endpoint;
  t.equal(await endpointWith({}), `${server.url}/of-profile`);
  t.equal(await endpointWith({ AWS_ENDPOINT_URL: server.url }), server.url);
});

t.test('without credentials kvctl says where it takes them from', async (t) => {
  const { server, list } = await setUp(t);
  t.match(await list({}), { code: 2, stderr: /CONFIG.*AWS_ACCESS_KEY_ID/s });
  t.match(await list({ AWS_PROFILE: 'mistyped' }), { code: 2, stderr: /profile mistyped/ });
  t.equal(server.requestCount, 0);
});

t.test('a web identity is exchanged again when its token has expired', async (t) => {
  const { state, write, list } = await setUp(t);
  const identity = { AWS_WEB_IDENTITY_TOKEN_FILE: write('token', 'first'), AWS_ROLE_ARN: roleArn };
  state.isExpired = (key) => key === 'issued-1' && write('token', 'second') !== '';
  t.same(await list(identity), succeeded);
  t.same(state.keys, ['issued-1', 'issued-2']);
  t.same(
    state.stsRequests.map(({ WebIdentityToken }) => WebIdentityToken),
    ['first', 'second'],
  );
  state.stsRefusals.push([400, 'ExpiredTokenException']);
  t.match(await list(identity), { code: 7, stderr: /DENIED.*no credentials for S3/s });
});

t.test('a profile assumes a role, also while STS is busy', async (t) => {
  const { state, write, list } = await setUp(t);
  write('credentials', profileKeys('source', 'of-source'));
  write('config', `[profile backups]\nrole_arn = ${roleArn}\nsource_profile = source\n`);
  state.stsRefusals.push(...Array.from({ length: 3 }, (): [number, string] => [503, 'ServiceUnavailable']));
  t.same(await list({ AWS_PROFILE: 'backups' }), succeeded);
  t.match(state.stsRequests.at(-1), { Action: 'AssumeRole', RoleArn: roleArn, key: 'of-source' });
  t.same(state.keys, ['issued-1']);
});

t.test("a container's role is asked once more for an expired token, and then kvctl ends", async (t) => {
  const { server, state, list } = await setUp(t);
  const container = { AWS_CONTAINER_CREDENTIALS_FULL_URI: `${server.url}/container` };
  t.same(await list(container), succeeded);
  state.isExpired = () => true;
  t.match(await list(container), { code: 7, stderr: /credentials have expired/ });
  t.same(state.keys, ['issued-1', 'issued-2', 'issued-3']);
});

t.test('a credentials file that another program renews is read again', async (t) => {
  const { state, write, list } = await setUp(t);
  write('credentials', profileKeys('default', 'old'));
  state.isExpired = (key) => key === 'old' && write('credentials', profileKeys('default', 'new')) !== '';
  t.same(await list({}), succeeded);
  t.same(state.keys, ['old', 'new']);
});
