// Who the viewer is and what their token allows. The servers enforce it; this only decides what is offered.
import { ApiError, get, messageOf, regionKey, saveToken, token, tokenKey } from '../api/client';

type Capabilities = string[] | null;

export interface Permissions {
  Enabled: boolean;
  Anonymous: boolean;
  Management: boolean;
  Name: string;
  AccessorID: string;
  ExpirationTime: string | null;
  Namespaces: Record<string, Capabilities> | null;
  Variables: Record<string, Capabilities> | null;
  Variable: Capabilities;
  HostVolume: Capabilities;
  Node: Capabilities;
  Agent: Capabilities;
  Operator: Capabilities;
  Quota: Capabilities;
  Plugin: Capabilities;
}

type Resource = 'Node' | 'Agent' | 'Operator' | 'Quota' | 'Plugin';

function allowsAnything(p: Permissions): boolean {
  return p.Management || Object.keys(p.Namespaces ?? {}).length > 0 || (p.Node ?? []).length > 0;
}

class Session {
  permissions = $state.raw<Permissions>();
  needsLogin = $state(false);
  /** reason says why a login is needed, unless there never was one. */
  reason = $state('');
  /** problem says why the permissions could not be read. */
  problem = $state('');
  /** generation changes with the token, so that nothing that one viewer has read is shown to the next. */
  generation = $state(0);

  /** check reads the permissions again, and so notices a token that has expired. */
  async check(): Promise<void> {
    const secret = token();
    let permissions: Permissions;
    try {
      permissions = await get<Permissions>('/v1/acl/permissions', { signal: AbortSignal.timeout(15_000) });
    } catch (error) {
      if (secret === token()) {
        this.#failed(error, secret);
      }
      return;
    }
    if (secret !== token()) {
      return;
    }
    if (JSON.stringify(permissions) !== JSON.stringify(this.permissions)) {
      this.permissions = permissions;
    }
    this.problem = '';
    this.needsLogin = permissions.Anonymous && !allowsAnything(permissions);
  }

  #failed(error: unknown, secret: string): void {
    // Without the navigation there is no way back from a chosen region, and the token may still be good in the agent's own.
    if (sessionStorage.getItem(regionKey) && (!this.permissions || (error instanceof ApiError && error.status === 403))) {
      sessionStorage.removeItem(regionKey);
      location.assign('/ui/');
      return;
    }
    if (!(error instanceof ApiError && error.status === 403)) {
      this.problem = messageOf(error);
      return;
    }
    const hasEnded = secret !== '' && this.permissions !== undefined;
    if (!this.needsLogin) {
      this.reason = hasEnded ? `Your session has ended: its token has expired or was deleted. (${error.message})` : error.message;
    }
    saveToken('');
    this.permissions = undefined;
    this.needsLogin = true;
  }

  /** logIn saves a token if the servers accept it. */
  async logIn(secret: string): Promise<void> {
    this.permissions = await get<Permissions>('/v1/acl/permissions', { secret });
    saveToken(secret);
    this.reason = '';
    this.needsLogin = false;
    this.generation++;
  }

  async logOut(): Promise<void> {
    saveToken('');
    await this.restart();
  }

  async restart(): Promise<void> {
    this.permissions = undefined;
    this.reason = '';
    this.generation++;
    await this.check();
  }

  get management(): boolean {
    return this.permissions?.Management ?? false;
  }

  /** may reports whether the token has one of the capabilities in a namespace. */
  may(namespace: string, ...capabilities: string[]): boolean {
    const all = this.permissions?.Namespaces ?? {};
    const has = Object.hasOwn(all, namespace) ? all[namespace] : null;
    return this.management || capabilities.some((capability) => has?.includes(capability));
  }

  /** namespaces lists those in which the token has one of the capabilities. */
  namespaces(...capabilities: string[]): string[] {
    return Object.keys(this.permissions?.Namespaces ?? {}).filter((name) => this.may(name, ...capabilities));
  }

  /** seesQuotas reports whether the token may read all quotas, or those of its namespaces. */
  get seesQuotas(): boolean {
    return this.mayOn('Quota', 'read') || Object.values(this.permissions?.Namespaces ?? {}).some((has) => has?.length);
  }

  /** mayOn is may for what belongs to no namespace: session.mayOn('Node', 'write'). */
  mayOn(resource: Resource, capability: string): boolean {
    return this.management || (this.permissions?.[resource]?.includes(capability) ?? false);
  }
}

export const session = new Session();

// Logging in or out in one tab does so in all.
addEventListener('storage', (event) => {
  if (event.key === tokenKey || event.key === null) {
    void session.restart();
  }
});
