// Hosts replace global classes, and test runners have several of each, so `instanceof` of one can be false for a right value.
export const globalInstanceof = {
  meta: {
    type: 'problem',
    docs: { description: 'forbid `instanceof` of a global class' },
    schema: [],
    messages: {
      global:
        'The host may have another {{name}}. Use a check of @quorate/runtime/internal, such as isError or isBytes.',
    },
  },
  create: (context) => ({
    'BinaryExpression[operator="instanceof"] > Identifier.right'(node) {
      const { name } = node;
      for (let scope = context.sourceCode.getScope(node); scope; scope = scope.upper)
        if (scope.set.get(name)?.defs.length > 0) return;
      context.report({ node, messageId: 'global', data: { name } });
    },
  }),
};
