/**
 * The client of Conch: distributed locks, leader election, watches and periodic jobs. Start at {@link io.github.conchlock.conch.Conch}.
 *
 * <p>No argument may be null, and no result is null, unless its documentation says so. All classes except builders are thread-safe.
 * The client logs to the {@link java.lang.System.Logger} that has the name of this package.
 */
package io.github.conchlock.conch;
