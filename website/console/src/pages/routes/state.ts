import type { Route } from '../../api/cluster';
import type { Tone } from '../../lib/tone';

export function addressOf(route: Route): string {
  return route.Host + (route.Route.Path ?? '');
}

export function stateOf(route: Route): { word: string; tone: Tone; problem?: string } {
  if (route.Problem || route.Route.Closed) {
    return { word: 'not served', tone: 'bad', problem: route.Problem || route.Route.Closed };
  }
  if (route.Foreign) {
    return { word: 'not served', tone: 'bad', problem: 'The address of its service belongs to another namespace.' };
  }
  if (route.UsersProblem || route.AuthDown) {
    return {
      word: 'login fails',
      tone: 'bad',
      problem: route.UsersProblem || 'The service that checks its logins has no ready instance.',
    };
  }
  if (route.Idle) {
    return { word: 'idle', tone: 'neutral' };
  }
  return route.Ready > 0 ? { word: 'serving', tone: 'good' } : { word: 'no instance', tone: 'warn' };
}
