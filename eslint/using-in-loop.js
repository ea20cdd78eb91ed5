// esbuild compiles `using` to `var` state. In a loop, the error of one pass stays in that state and is thrown again at the end
// of every later pass. That shows once a `try` inside the loop catches the error and lets the loop go on.
const LOOPS = /^(For|ForIn|ForOf|While|DoWhile)Statement$/;

export const usingInLoop = {
  meta: {
    type: 'problem',
    docs: { description: 'forbid `using` inside a `try` inside a loop' },
    schema: [],
    messages: {
      stale:
        'Compiled by esbuild, this `using` throws the error of one pass again in every later pass. Move it into a function.',
    },
  },
  create: (context) => ({
    'VariableDeclaration[kind=/using$/]'(node) {
      let isInTry = false;
      for (let outer = node.parent; outer && !outer.type.includes('Function'); outer = outer.parent) {
        if (outer.type === 'TryStatement') isInTry = true;
        if (isInTry && LOOPS.test(outer.type)) return context.report({ node, messageId: 'stale' });
      }
    },
  }),
};
