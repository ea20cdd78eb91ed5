// Lets a program run on NestJS 11: `node --import ./nest-11.mjs …`. The workspace has version 12, except in `@quorate/testing`.
import { register } from 'node:module';

const from = JSON.stringify(new URL('../../../testing/package.json', import.meta.url).href);
const hooks = `
  export const resolve = (name, context, next) =>
    next(name, /^@nestjs\\/(common|core|microservices)/.test(name) ? { ...context, parentURL: ${from} } : context);
`;
register(`data:text/javascript,${encodeURIComponent(hooks)}`);
