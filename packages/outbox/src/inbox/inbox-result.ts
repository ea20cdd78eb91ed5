/** Results of a consumer's work, which inboxes keep for duplicates. */
import { ValueCodec } from '@quorate/runtime/internal';
import { SuperJSON } from 'superjson';

export const resultCodec = /* @__PURE__ */ new ValueCodec(/* @__PURE__ */ new SuperJSON());
