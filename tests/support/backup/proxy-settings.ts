/** Shows whether HTTP requests follow the proxy settings of Node.js, also in versions that have none. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { globalAgent } from 'node:http';

type Agent = { readonly options: { proxyEnv?: unknown } };

/** Sets up the global agent as NODE_USE_ENV_PROXY does, and returns whether a request of `work` had those settings. */
export async function followsProxySettings(work: () => Promise<unknown>): Promise<boolean> {
  const { options } = globalAgent as unknown as Agent;
  const [previousProxyEnv, proxyEnv] = [options.proxyEnv, { NO_PROXY: '*' }];
  let usedProxySettings = false;
  const onRequest = (message: unknown): void => {
    usedProxySettings ||= (message as { request: { agent?: Agent } }).request.agent?.options.proxyEnv === proxyEnv;
  };
  options.proxyEnv = proxyEnv;
  subscribe('http.client.request.start', onRequest);
  try {
    await work();
    return usedProxySettings;
  } finally {
    unsubscribe('http.client.request.start', onRequest);
    options.proxyEnv = previousProxyEnv;
  }
}
