/** Mutants that only a broken nats-server or route shows; see `mutants.ts`. */

import { NodeReception } from '../../../src/gateway/reception/index.js';
import { LanePlacer } from '../../../src/node/cluster/index.js';
import { ClientPlacer } from '../../../src/protocol/transport/lanes/client-placer.js';

/** Only the Raft lane avoids a broken route, and a node counts as reached if its Raft messages arrive. */
function forwardsOverUntestedPath(): void {
  const place = LanePlacer.prototype['place'];
  LanePlacer.prototype['place'] = function (this: LanePlacer, placed, ...otherArgs) {
    if (placed.name === 'raft') place.call(this, placed, ...otherArgs);
  };
  const compareReach = NodeReception.prototype['compareReach'];
  NodeReception.prototype['compareReach'] = function (this: NodeReception, unreached) {
    compareReach.call(
      this,
      unreached?.filter((id) => !this['deps'].hasRecentContact(id)),
    );
  };
}

/** A node stays in the queue groups although another one reaches more nodes. */
function attractsWhileCutOff(): void {
  Object.defineProperty(NodeReception.prototype, 'isOutreached', { get: () => false });
}

/** A client finds no server better than its own. */
function staysAtCutOffServer(): void {
  ClientPlacer.prototype['compareServers'] = async () => [];
}

export const pathMutants = {
  'client-stays-at-cut-off-server': staysAtCutOffServer,
  'forwards-over-untested-path': forwardsOverUntestedPath,
  'attracts-while-cut-off': attractsWhileCutOff,
} as const;
