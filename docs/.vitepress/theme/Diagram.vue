<!-- Draws a block of Mermaid. Its prebuilt script is loaded with the first diagram. -->
<script>
import src from '@mermaid-js/tiny/dist/mermaid.tiny.js?url';

let loading;
let drawings = 0;
const load = () =>
  (loading ??= new Promise((onload, onerror) => {
    document.head.append(Object.assign(document.createElement('script'), { src, onload, onerror }));
  }));
</script>

<script setup>
import { useData } from 'vitepress';
import { onMounted, ref, watch } from 'vue';

const props = defineProps({ source: String });
const { isDark } = useData();
const svg = ref('');

async function draw() {
  await load();
  const { mermaid } = window;
  mermaid.initialize({
    startOnLoad: false,
    theme: isDark.value ? 'dark' : 'neutral',
    sequence: { mirrorActors: false, height: 36, boxMargin: 5 },
  });
  svg.value = (await mermaid.render(`diagram-${++drawings}`, decodeURIComponent(props.source))).svg;
}
onMounted(draw);
watch(isDark, draw);
</script>

<template><div class="diagram" v-html="svg" /></template>
