const { DatabaseSync } = require('node:sqlite');
const { defineTask } = require('quorate');
const { testQuorate } = require('quorate/testing');

/** Stores a task with this input, runs it, and returns the input that it got. */
module.exports = async function remind(input) {
  let received;
  const task = defineTask('remind', (given) => void (received = given));
  const q = await testQuorate({ db: new DatabaseSync(':memory:'), tasks: [task] });
  await q.task(task).begin({ input });
  await q.drain();
  await q.close();
  return received;
};
