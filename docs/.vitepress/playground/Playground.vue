<!-- Shows a `Cluster`, and passes on what the viewer does. -->
<script setup>
import { onMounted, onUnmounted, ref, shallowRef, triggerRef } from 'vue';
import { Cluster, IDS } from './cluster.ts';

const STEP_MS = 45;
const places = Object.fromEntries(
  IDS.map((id, at) => {
    const angle = (2 * Math.PI * at) / IDS.length;
    return [id, { x: 180 + 150 * Math.sin(angle), y: 180 - 150 * Math.cos(angle) }];
  }),
);
const wires = IDS.flatMap((one, at) => IDS.slice(at + 1).map((other) => one + other));

const cluster = shallowRef(new Cluster('raft', 1));
const running = ref(!matchMedia('(prefers-reduced-motion)').matches);
const shared = ref('');
const problem = ref('');
const seed = ref(1);
const protocol = ref('raft');

function open(link) {
  shared.value = problem.value = '';
  try {
    cluster.value = Cluster.replay(link);
  } catch {
    problem.value = 'This link or seed describes no run. A seed is a whole number of up to nine digits.';
  }
  ({ seed: seed.value, protocol: protocol.value } = cluster.value);
}
const restart = () => open(`${protocol.value}_${seed.value}_0`);

function act(verb, target) {
  cluster.value.act(verb, target);
  triggerRef(cluster);
}
const toggle = (wire) => act(cluster.value.cuts.has(wire) ? 'mend' : 'cut', wire);

function advance(steps) {
  cluster.value.advance(steps);
  triggerRef(cluster);
}

function share() {
  running.value = false;
  history.replaceState(history.state, '', `?run=${cluster.value.link}`);
  shared.value = location.href;
}

function between(from, to, part) {
  const [one, other] = [places[from], places[to]];
  return { cx: one.x + (other.x - one.x) * part, cy: one.y + (other.y - one.y) * part };
}

const link = new URLSearchParams(location.search).get('run');
if (link !== null) {
  running.value = false;
  open(link);
}
let timer;
onMounted(() => (timer = setInterval(() => running.value && advance(1), STEP_MS)));
onUnmounted(() => clearInterval(timer));
</script>

<template>
  <div class="playground">
    <div class="controls">
      <select v-model="protocol" aria-label="Protocol" @change="restart">
        <option value="raft">Raft</option>
        <option value="paxos">Paxos</option>
        <option value="zab">Zab</option>
      </select>
      <label>Seed <input v-model="seed" size="5" inputmode="numeric" @change="restart" /></label>
      <button @click="restart">Start over</button>
      <button @click="running = !running">{{ running ? 'Pause' : 'Run' }}</button>
      <button @click="advance(300)">Skip ahead</button>
      <button :disabled="!cluster.leader" @click="act('write', cluster.leader)">Write a value</button>
      <button :disabled="!cluster.leader" @click="act('kill', cluster.leader)">Kill the leader</button>
      <button @click="share">Share</button>
    </div>
    <input
      v-if="shared"
      class="link"
      aria-label="Link to this run"
      readonly
      :value="shared"
      @focus="$event.target.select()"
    />
    <p v-if="problem || cluster.isOver" role="alert">
      {{ problem || 'This run is as long as a link can hold. Start over.' }}
    </p>
    <div class="stage">
      <svg viewBox="0 0 360 335" role="group" aria-label="The network">
        <g
          v-for="wire in wires"
          :key="wire"
          :class="['wire', { cut: cluster.cuts.has(wire) }]"
          @click="toggle(wire)"
        >
          <line
            :x1="places[wire[0]].x"
            :y1="places[wire[0]].y"
            :x2="places[wire[1]].x"
            :y2="places[wire[1]].y"
          />
          <circle
            v-bind="between(...wire, 0.5)"
            r="11"
            role="switch"
            tabindex="0"
            :aria-label="`Wire ${wire}`"
            :aria-checked="!cluster.cuts.has(wire)"
            @keydown.enter.space.prevent="toggle(wire)"
          />
          <text :x="between(...wire, 0.5).cx" :y="between(...wire, 0.5).cy">
            {{ cluster.cuts.has(wire) ? '×' : '' }}
          </text>
        </g>
        <circle
          v-for="({ from, to, sentAt, dueAt }, at) in cluster.packets"
          :key="at"
          class="packet"
          r="4"
          v-bind="between(from, to, (cluster.steps - sentAt) / (dueAt - sentAt))"
        />
        <g
          v-for="[id, { core }] in cluster.nodes"
          :key="id"
          :class="['node', { dead: !core, leader: core?.status().leader === id }]"
        >
          <circle :cx="places[id].x" :cy="places[id].y" r="25" />
          <text v-bind="places[id]">{{ id }}</text>
        </g>
      </svg>
      <div>
        <strong>Step {{ cluster.steps }}</strong>
        <div role="log">
          <div v-for="(line, at) in cluster.story" v-show="at >= cluster.story.length - 12" :key="at">
            {{ line }}
          </div>
        </div>
      </div>
    </div>
    <table>
      <thead>
        <tr>
          <th>Node</th>
          <th>Role</th>
          <th>Term</th>
          <th class="wide">Writes on its disk (filled: committed)</th>
          <th>Actions</th>
        </tr>
      </thead>
      <tbody>
        <tr v-for="[id, { core }] in cluster.nodes" :key="id">
          <td>{{ id }}</td>
          <td class="role">{{ core?.status().role ?? 'dead' }}</td>
          <td>{{ core?.status().term }}</td>
          <td>
            <span
              v-for="{ text, committed } in cluster.log(id).slice(-12)"
              :key="text"
              :class="['entry', { committed }]"
              >{{ text }}</span
            >
          </td>
          <td>
            <button :disabled="!core" @click="act('write', id)">Write at {{ id }}</button>
            <button @click="act(core ? 'kill' : 'start', id)">{{ core ? 'Kill' : 'Start' }} {{ id }}</button>
          </td>
        </tr>
      </tbody>
    </table>
  </div>
</template>

<style scoped>
.playground {
  font-size: 14px;
}
.controls,
.stage {
  display: flex;
  flex-wrap: wrap;
  gap: 6px;
  margin: 12px 0;
}
.stage {
  gap: 32px;
}
button,
select,
input {
  padding: 3px 10px;
  border: 1px solid var(--vp-c-border);
  border-radius: 6px;
  background: var(--vp-c-bg-soft);
  font: inherit;
  appearance: auto;
}
button:disabled {
  opacity: 0.5;
}
:focus-visible {
  outline: 2px solid var(--vp-c-brand-1);
}
.link,
.wide {
  width: 100%;
}
.role {
  min-width: 9em;
}
td {
  white-space: nowrap;
}
td button,
.entry {
  margin-right: 4px;
}
svg {
  width: 360px;
  max-width: 100%;
}
line,
circle {
  stroke: var(--vp-c-text-3);
  stroke-width: 1.5;
  fill: var(--vp-c-bg);
}
text {
  fill: currentColor;
  text-anchor: middle;
  dominant-baseline: central;
  pointer-events: none;
}
.wire {
  cursor: pointer;
}
.node {
  font-size: 20px;
}
:is(.cut, .dead) :is(line, circle) {
  stroke: var(--vp-c-danger-1);
  stroke-dasharray: 4;
}
.packet,
.leader circle {
  fill: var(--vp-c-brand-3);
  stroke: none;
  pointer-events: none;
}
.entry {
  padding: 2px 6px;
  border: 1px solid var(--vp-c-brand-3);
  border-radius: 4px;
}
.leader,
.committed {
  background: var(--vp-c-brand-3);
  color: white;
}
</style>
