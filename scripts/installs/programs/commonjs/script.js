const assert = require('node:assert/strict');
const remind = require('./reminder.js');

async function main() {
  // `require` and `import` share one copy.
  assert.equal(require('quorate').quorate, (await import('quorate')).quorate);
  const { at } = await remind({ at: new Date('2030-01-02') });
  console.log(at.toISOString());
}
main();
