import { type Browser, chromium } from 'playwright-core';
import { chromiumPath } from './chromium-path.js';

/** Starts this machine's Chromium, headless. */
export async function launchChromium(): Promise<Browser> {
  return chromium.launch({ executablePath: await chromiumPath() });
}
