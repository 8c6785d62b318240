/** What a node's configuration promises to applications, and the node does not serve. */

export type UnservedApi = {
  readonly cause: 'denied' | 'subscriptionLimit' | 'jetstreamDefault' | 'jetstreamDomain';
  /** Completes the sentence "n1 does not serve ...", and says what to do. */
  readonly text: string;
  /** Set if no other node has such a fault. */
  readonly isOwnFault?: true;
};
