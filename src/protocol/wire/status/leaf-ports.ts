/** The settings and advice about leafnode ports that nodes and kvctl share. */

/** The line in `leafnodes` with which every version of nats-server requires a login. */
export const leafAuthorization = 'authorization { user: USER, password: PASSWORD }';

export const openLeafPortWarning = (url: string): string =>
  `the leafnode port ${url} accepts connections without a login, and they can read and write keys. ` +
  `Add \`${leafAuthorization}\` with the nodes' login to leafnodes, and restart nats-server (docs/existing-nats.md#without-accounts)`;

/** The setting of nats-server for a cluster with `jetstreamDefault`. `$G` is the account of a server without accounts. */
export const defaultDomainSetting = (account = '$G'): string =>
  `# Lets JetStream writes without a domain reach a standby's leaf link. Remove it before you enable JetStream.
default_js_domain: { "${account}": "" }
`;
