// Adapter for kafkajs, whose default consumer reads only committed records. See ../README.md.

const { createInterface } = require("node:readline");
const { setTimeout: sleep } = require("node:timers/promises");
const { ConfigResourceTypes, Kafka } = require("kafkajs");

const PARTITIONS = 2;
const PAUSE_MS = 100;
const RECORDS_IN_TRANSACTION = 3;
const ABORTS_EVERY = 5;
const CHANGE_MS = 1000;
const WORK_MS = 1000;
const [CREATED, ALTERED] = ["1000000000", "2000000000"]; // Values of retention.ms.

const [bootstrap, username, password] = process.argv.slice(2);

class Member {
  constructor(name, task) {
    Object.assign(this, { name, task, isOpen: true, number: 0 });
    this.closing = new Promise((resolve) => (this.close = resolve)).then(() => (this.isOpen = false));
    this.logCreator = () => (entry) => console.error(name, JSON.stringify(entry.log));
    this.kafka = new Kafka({
      clientId: name,
      brokers: [bootstrap],
      sasl: { mechanism: "plain", username, password },
      logCreator: this.logCreator,
    });
  }

  say(event, fields) {
    console.log(JSON.stringify({ member: this.name, event, ...fields }));
  }

  sayRead(partition, { offset, value }) {
    this.say("read", { partition, offset: Number(offset), value: value?.toString("latin1") ?? "" });
  }

  // Reports a record of the command read, and returns whether more are wanted.
  take({ offset, key, value, timestamp }) {
    const text = (bytes) => bytes?.toString("latin1") ?? null;
    this.say("record", { offset: Number(offset), key: text(key), value: text(value), timestamp: Number(timestamp) });
    return ++this.number < Number(this.task.most) && Number(offset) < Number(this.task.last);
  }

  sayAcknowledged(message, [{ baseOffset }]) {
    this.say("acknowledged", { ...message, offset: Number(baseOffset) });
  }

  sayFailed({ value }, error) {
    this.say("failed", { value, error: String(error) });
  }

  nextMessage() {
    const number = this.number++;
    return { partition: number % PARTITIONS, value: `${this.name}:${number}` };
  }
}

// Each send is awaited, because kafkajs keeps neither the order nor the sequence numbers of concurrent ones.
async function produce(member) {
  const { topic, mode } = member.task;
  if (mode === "transactional") return transact(member);
  const producer = await connected(member.kafka.producer({ idempotent: mode === "idempotent" }));
  while (member.isOpen) {
    const message = member.nextMessage();
    await producer.send({ topic, messages: [message] }).then(
      (result) => member.sayAcknowledged(message, result),
      (error) => member.sayFailed(message, error),
    );
    await sleep(PAUSE_MS);
  }
  await producer.disconnect();
}

// kafkajs returns the records of an aborted transaction that encloses another aborted one, also without a gateway. That
// would hide such a fault of the gateway. So the producers take turns to abort.
let aborting = null;

async function transact(member) {
  const producer = await transactional(member);
  for (let turn = 1, due = ABORTS_EVERY; member.isOpen; turn++) {
    const [messages, results] = [[], []];
    const transaction = await producer.transaction();
    if (turn >= due) aborting ??= member;
    try {
      while (messages.length < RECORDS_IN_TRANSACTION) {
        messages.push(member.nextMessage());
        results.push(await transaction.send({ topic: member.task.topic, messages: messages.slice(-1) }));
        await sleep(PAUSE_MS);
      }
      if (aborting === member) {
        due = turn + ABORTS_EVERY;
        await transaction.abort();
        continue;
      }
      await transaction.commit();
      messages.forEach((message, i) => member.sayAcknowledged(message, results[i]));
    } catch (error) {
      messages.forEach((message) => member.sayFailed(message, error));
      await transaction.abort();
    } finally {
      if (aborting === member) aborting = null;
    }
  }
  await producer.disconnect();
}

function consume(member) {
  return subscribe(member, { eachMessage: async ({ partition, message }) => member.sayRead(partition, message) });
}

async function read(member) {
  const { address, topic, group } = member.task;
  const consumer = await connected(new Kafka({ brokers: [address], logCreator: member.logCreator }).consumer({ groupId: group }));
  await consumer.subscribe({ topic, fromBeginning: true });
  await new Promise((resolve, reject) => {
    const eachMessage = async ({ message }) => {
      if (member.take(message)) return;
      await sleep(WORK_MS);
      resolve(consumer.disconnect()); // It waits for this handler, so the handler must not wait for it.
    };
    consumer.run({ eachMessage }).catch(reject);
  });
}

async function copy(member) {
  const producer = await transactional(member);
  // If the handler throws, kafkajs fetches the batch again.
  const eachBatch = async ({ batch }) => {
    const { topic, partition } = batch;
    const transaction = await producer.transaction();
    try {
      const messages = batch.messages.map(({ value }) => ({ partition, value }));
      const partitions = [{ partition, offset: String(Number(batch.lastOffset()) + 1) }];
      await transaction.send({ topic: member.task.output, messages });
      await transaction.sendOffsets({ consumerGroupId: member.task.group, topics: [{ topic, partitions }] });
      await transaction.commit();
    } catch (error) {
      member.say("error", { error: String(error) });
      await transaction.abort();
      throw error;
    }
    batch.messages.forEach((message) => member.sayRead(partition, message));
  };
  await subscribe(member, { autoCommit: false, eachBatch });
  await producer.disconnect();
}

async function admin(member) {
  const client = await connected(member.kafka.admin());
  const { topic, group } = member.task;
  const resource = { type: ConfigResourceTypes.TOPIC, name: topic };
  const entries = (value) => [{ name: "retention.ms", value }];
  const say = (call, promise) =>
    promise.then(
      (value) => member.say("result", { call, value }),
      (error) => member.say("result", { call, error: String(error) }),
    );
  const retention = async () => {
    const { resources } = await client.describeConfigs({ resources: [{ ...resource, configNames: ["retention.ms"] }] });
    return resources[0].configEntries[0].configValue;
  };

  const topics = [{ topic, numPartitions: PARTITIONS, replicationFactor: 1, configEntries: entries(CREATED) }];
  await say("create_topic", client.createTopics({ topics }));
  await sleep(CHANGE_MS);
  await say("describe_configs", retention());
  const resources = [{ ...resource, configEntries: entries(ALTERED) }];
  await say("alter_configs", client.alterConfigs({ resources }).then(Boolean));
  await sleep(CHANGE_MS);
  await say("describe_altered_configs", retention());
  await say("list_groups", client.listGroups().then(({ groups }) => groups.some(({ groupId }) => groupId === group)));
  await say("describe_cluster", client.describeCluster().then(({ brokers }) => brokers.length));
  await client.disconnect();
}

async function connected(client) {
  await client.connect();
  return client;
}

function transactional(member) {
  return connected(member.kafka.producer({ transactionalId: member.name, idempotent: true, maxInFlightRequests: 1 }));
}

async function subscribe(member, handling) {
  const consumer = await connected(member.kafka.consumer({ groupId: member.task.group }));
  const crashed = new Promise((_, reject) =>
    consumer.on(consumer.events.CRASH, ({ payload: { error, restart } }) =>
      restart ? member.say("error", { error: String(error) }) : reject(error),
    ),
  );
  await consumer.subscribe({ topic: member.task.topic, fromBeginning: true });
  await Promise.race([crashed, consumer.run(handling).then(() => member.closing)]);
  await consumer.disconnect();
}

const members = new Map();
const commands = createInterface({ input: process.stdin });
commands.on("close", () => process.exit());
commands.on("line", (line) => {
  const [work, name, ...pairs] = line.split(" ");
  if (work === "close") return members.get(name).close();
  const member = new Member(name, Object.fromEntries(pairs.map((pair) => pair.split("="))));
  members.set(name, member);
  ({ produce, consume, read, copy, admin })[work](member).then(
    () => member.say("closed"),
    (error) => member.say("closed", { error: String(error) }),
  );
});
