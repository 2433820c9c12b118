/** Broker settings by name, such as `{ 'num.partitions': 3 }`. */
export type Settings = Readonly<Record<string, SettingValue | readonly SettingValue[]>>

/** Use a string or a bigint for an integer beyond 2^53. */
export type SettingValue = string | number | bigint | boolean

export interface StartOptions {
  /** The broker's settings. `CHRONIK_*` variables are ignored. */
  settings?: Settings | undefined
  /** A directory that keeps the data for a restart. By default, data is deleted when the broker stops. */
  dataDir?: string | undefined
  /** The path of a file for `chronik apply`. Its topics, schemas and other resources exist when the broker is ready. */
  applyFile?: string | undefined
  /** How long the broker may take to become ready, in milliseconds. The default is 60000. */
  timeout?: number | undefined
}

export interface Broker {
  /** HOST:PORT, for a client's list of brokers. */
  readonly bootstrap: string
  /** The base URL of the schema registry, the REST API and the console. */
  readonly url: string
  /** The id of the broker's process. */
  readonly pid: number
  /** Returns all that the broker has logged, also after it has stopped. */
  log(): string
  /** Shuts the broker down and waits for it to exit. It may be called more than once. */
  stop(): Promise<void>
}

/** A broker failed to start or to stop. The message ends with its log. */
export class BrokerError extends Error {
  constructor(message: string, exitCode?: number | null)
  /** The broker's exit code, or `null` after a timeout or a signal. `chronik standalone --help` lists the codes. */
  readonly exitCode: number | null
}

/** The path of the `chronik` binary in this package. */
export const binary: string

/**
 * Starts a broker on a free port, and resolves when it is ready. Rejects with a `BrokerError` if it fails to start.
 * The broker does not keep this process alive, and exits with it at the latest.
 */
export function start(options?: StartOptions): Promise<Broker>
