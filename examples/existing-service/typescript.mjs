// Compiles the NestJS service as Node loads it. Node itself runs no decorators, and NestJS needs their metadata to find what to inject:
// `node --import ./typescript.mjs src/nestjs/first-day/main.ts`. A real service runs what `nest build` made.
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import ts from 'typescript';

const sources = new URL('src/nestjs/', import.meta.url).href;
const compilerOptions = {
  target: ts.ScriptTarget.ESNext,
  module: ts.ModuleKind.ESNext,
  verbatimModuleSyntax: true,
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
};

registerHooks({
  load(url, context, next) {
    if (!url.startsWith(sources)) return next(url, context);
    const { outputText } = ts.transpileModule(readFileSync(new URL(url), 'utf8'), { compilerOptions });
    return { format: 'module', source: outputText, shortCircuit: true };
  },
});
