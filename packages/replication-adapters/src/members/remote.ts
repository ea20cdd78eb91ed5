/** The requests by which `quorate replica members` shows and changes the members of a running group. */
import { describeError, QuorateError } from '@quorate/runtime';
import { messageWithoutCode } from '@quorate/runtime/internal';
import { fromJson, toJson, type Transport, type Unsubscribe } from '@quorate/transport';
import type { GroupMember, MemberChange, MemberStatus } from './contract.js';

/** Without a change, it only asks for the status. */
export interface MembersRequest {
  readonly change?: MemberChange | undefined;
  readonly force: boolean;
  readonly timeoutMs: number;
}

type Answer = { readonly status: MemberStatus } | { readonly code: string; readonly message: string };

/** The prefix of all channels of a group. */
export const channelPrefix = (group: string): string => `quorate/replication/${group}/`;

const CHANNEL = 'members';
/** The node's own answer to a timeout says more than the caller's, so the caller waits this much longer. */
const ANSWER_MS = 5_000;

/** Answers the requests. `channels` has the prefix of the group. */
export function serveMembers(channels: Transport, member: GroupMember): Unsubscribe {
  const answer = async ({ change, ...options }: MembersRequest, signal: AbortSignal): Promise<Answer> => {
    try {
      if (change === undefined) return { status: member.status() };
      const members = await member.changeMembers(change, { ...options, signal });
      return { status: { ...member.status(), members } };
    } catch (error) {
      if (!(error instanceof QuorateError)) return { code: 'UNKNOWN_OUTCOME', message: describeError(error) };
      return { code: error.code, message: messageWithoutCode(error) };
    }
  };
  return channels.respond(CHANNEL, async ({ body, signal }) => toJson(await answer(fromJson(body), signal)));
}

/** Sends a request to a node. Rejects with the code and message of the node's error. */
export async function requestMembers(
  channels: Transport,
  node: string,
  request: MembersRequest,
): Promise<MemberStatus> {
  const timeoutMs = request.timeoutMs + ANSWER_MS;
  const answer = fromJson<Answer>(await channels.request(node, CHANNEL, toJson(request), { timeoutMs }));
  if ('status' in answer) return answer.status;
  throw new QuorateError(answer.code, answer.message);
}
