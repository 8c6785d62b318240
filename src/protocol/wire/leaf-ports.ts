/** The advice about leafnode ports that nodes and kvctl share. */

/** The line in `leafnodes` with which every version of nats-server requires a login. */
export const leafAuthorization = 'authorization { user: USER, password: PASSWORD }';

export const openLeafPortWarning = (url: string): string =>
  `the leafnode port ${url} accepts connections without a login, and they can read and write keys. ` +
  `Add \`${leafAuthorization}\` with the nodes' login to leafnodes, and restart nats-server (docs/jetstream-kv.md#the-leaf-connection)`;
