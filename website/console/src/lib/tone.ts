// The colour of a status word. The words themselves come from the servers.

export type Tone = 'neutral' | 'good' | 'busy' | 'warn' | 'bad';

const words: Record<Exclude<Tone, 'neutral'>, string[]> = {
  good: [
    'running',
    'live',
    'deployed',
    'ready',
    'healthy',
    'successful',
    'passing',
    'alive',
    'leader',
    'valid',
    'mapped',
    'create',
    'start',
  ],
  busy: [
    'pending',
    'building',
    'releasing',
    'initializing',
    'starting',
    'updating',
    'draining',
    'canary',
    'update',
    'moves',
    'starts',
    'updates',
  ],
  warn: [
    'restarting',
    'degraded',
    'waiting',
    'blocked',
    'paused',
    'ineligible',
    'unknown',
    'disconnected',
    'away',
    'warning',
    'differs',
  ],
  bad: ['failed', 'failing', 'lost', 'down', 'unhealthy', 'critical', 'expired', 'refused', 'remove'],
};

/** toneOf also takes a word with a remark, such as "running (deployment failed)", which is never good. */
export function toneOf(word: string): Tone {
  const first = word.split(/[ ,:]/, 1)[0] ?? '';
  const tone = Object.entries(words).find(([, list]) => list.includes(first))?.[0] as Tone | undefined;
  if (tone === 'good' && first !== word) {
    return 'warn';
  }
  return tone ?? 'neutral';
}
