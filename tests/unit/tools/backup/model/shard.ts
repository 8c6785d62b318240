/**
 * One shard of the model: a log and its successive leaders. A deposed leader does not know it at first, and its
 * proposals are lost. The next leader may keep some of the uncommitted entries.
 */
import type { Rules } from './rules.js';
import { type Command, State } from './state.js';

export type Asked = { outcome: boolean | undefined };
type Entry = { readonly command: Command; readonly asked: Asked };
type Hold = { readonly cut: number; readonly term: number; readonly endsAt: number };

export class Node {
  /** The term in which the node believes it leads, or 0 if it does not. */
  term = 0;
  hold: Hold | undefined;
  waiting: Entry[] = [];
}

export class Shard {
  readonly nodes = [new Node(), new Node(), new Node()] as const;
  readonly state = new State();
  /** The copies of the state, by cut. */
  readonly copies = new Map<number, State>();
  leader: Node = this.nodes[0];
  private term = 1;
  /** The uncommitted entries. */
  private open: Entry[] = [];

  constructor(
    private readonly rules: Rules,
    private readonly now: () => number,
  ) {
    this.leader.term = 1;
  }

  /** `kept` is the number of uncommitted entries that the new leader has. */
  elect(node: Node, kept: number): void {
    this.open = this.open.slice(0, kept);
    this.term++;
    this.leader = node;
    node.term = this.term;
    node.waiting = [];
  }

  /** A deposed leader learns that it was deposed. */
  notice(node: Node): void {
    if (node === this.leader) return;
    node.term = 0;
    node.waiting = [];
  }

  private isHeld({ hold, term }: Node): boolean {
    return hold !== undefined && hold.term === term && this.now() < hold.endsAt;
  }

  sendRequest(node: Node, command: Command): Asked {
    const entry = { command, asked: { outcome: undefined } };
    const mayPass = command.kind === 'finish' && !this.rules.holdsFinish;
    if (node.term > 0 && this.isHeld(node) && !mayPass) node.waiting.push(entry);
    else this.propose(node, entry);
    return entry.asked;
  }

  private propose(node: Node, entry: Entry): void {
    if (node.term === this.term) this.open.push(entry);
  }

  /** Returns whether the node now holds writes. */
  holdFor(node: Node, cut: number, time: number): boolean {
    if (node.term === 0) return false;
    node.hold = { cut, term: node.term, endsAt: this.now() + time };
    return true;
  }

  /** Appends the barrier to the log and resumes writes. Returns false if the barrier is invalid. */
  cut(node: Node, cut: number): boolean {
    const { hold, term } = node;
    if (hold?.cut !== cut || term === 0) return false;
    if (hold.term !== term && this.rules.looksAtTheTerm) return false;
    if (hold.endsAt <= this.now() && this.rules.looksAtTheEnd) return false;
    this.propose(node, { command: { kind: 'barrier', cut }, asked: { outcome: undefined } });
    this.release(node);
    return true;
  }

  release(node: Node): void {
    node.hold = undefined;
    for (const entry of node.waiting.splice(0)) this.propose(node, entry);
  }

  /** Commits the first uncommitted entry. */
  commit(): void {
    const entry = this.open.shift();
    if (entry === undefined) return;
    const { command, asked } = entry;
    asked.outcome = this.state.apply(command);
    if (command.kind === 'barrier') this.copies.set(command.cut, this.state.copy());
  }

  tick(): void {
    for (const node of this.nodes) if (node.hold !== undefined && !this.isHeld(node)) this.letGo(node);
  }

  /** Ends the hold, because it timed out or its term ended. The held writes proceed. */
  private letGo(node: Node): void {
    const { hold } = node;
    this.release(node);
    // The mutants need to know that there was a hold.
    node.hold = hold;
  }
}
