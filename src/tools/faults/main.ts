#!/usr/bin/env node
/** The fault server of a cluster whose links run through proxies. */
import { systemClock, systemRandom } from '../../base/index.js';
import { runFaultServer } from './fault-server.js';
import { openProxyBackEnd } from './proxy/proxy-back-end.js';
import { readFaultServerConfig } from './server-config.js';
import { brokerOf } from './types.js';

runFaultServer(readFaultServerConfig, (config) => {
  const nodes = config.nodes.map(({ node, ...ports }) => ({ from: node, to: brokerOf(node), ...ports }));
  return openProxyBackEnd([...config.pairs, ...nodes], systemClock, systemRandom);
});
