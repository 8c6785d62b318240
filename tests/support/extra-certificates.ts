/**
 * With `NODE_EXTRA_CA_CERTS`, Node parses all root certificates as it starts, which takes longer than the rest of its start. Tests
 * start about a thousand processes, so the runner keeps the variable under another name. Only npm needs it, for its registry.
 */

export const withoutExtraCertificates = ({ NODE_EXTRA_CA_CERTS, ...rest }: NodeJS.ProcessEnv): NodeJS.ProcessEnv =>
  NODE_EXTRA_CA_CERTS === undefined ? rest : { ...rest, TEST_EXTRA_CA_CERTS: NODE_EXTRA_CA_CERTS };

export const withExtraCertificates = ({ TEST_EXTRA_CA_CERTS, ...rest }: NodeJS.ProcessEnv): NodeJS.ProcessEnv =>
  TEST_EXTRA_CA_CERTS === undefined ? rest : { ...rest, NODE_EXTRA_CA_CERTS: TEST_EXTRA_CA_CERTS };
