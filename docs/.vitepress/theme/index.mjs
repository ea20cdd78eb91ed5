// The default theme, with diagrams and the playground. The cores are loaded only where they run.
import DefaultTheme from 'vitepress/theme';
import { defineAsyncComponent } from 'vue';
import Diagram from './Diagram.vue';
import './style.css';

export default {
  extends: DefaultTheme,
  enhanceApp({ app }) {
    app.component('Diagram', Diagram);
    app.component(
      'Playground',
      defineAsyncComponent(() => import('../playground/Playground.vue')),
    );
  },
};
