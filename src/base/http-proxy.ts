/** The HTTP proxy of the process, for libraries that create agents of their own. */

export type HttpProxyOptions = { readonly proxyEnv: NodeJS.ProcessEnv };

/**
 * Returns the agent options that select the proxy, or undefined if there is none. With NODE_USE_ENV_PROXY or
 * `--use-env-proxy`, Node.js gives them to its global agents only.
 */
export function proxyOptions(): HttpProxyOptions | undefined {
  // An import would load the module in every program that uses `base`.
  const agent = process.getBuiltinModule('node:http').globalAgent as { options?: Partial<HttpProxyOptions> };
  const proxyEnv = agent.options?.proxyEnv;
  return proxyEnv === undefined ? undefined : { proxyEnv };
}
