/** What a node has found out about the nats-servers and their routes. Servers go by `server_name`, or else by address. */

export type BrokenServer = {
  readonly server: string;
  /** `unreachable`: the node cannot connect or log in. `slow`: the server responds much later than another, or not at all. */
  readonly state: 'unreachable' | 'slow';
};

/** Both servers respond, but messages from one to the other are lost or late. */
export type BrokenRoute = { readonly from: string; readonly to: string };

export type NatsPathsStatus = {
  /** The server at which the node receives requests. */
  readonly server?: string | undefined;
  readonly brokenServers: readonly BrokenServer[];
  readonly brokenRoutes: readonly BrokenRoute[];
};
