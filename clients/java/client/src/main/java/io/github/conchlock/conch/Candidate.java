package io.github.conchlock.conch;

import java.util.Map;

/**
 * A candidate that waits in an election.
 *
 * @param session the ID of the candidate's session
 * @param value the value that the candidate will have as the leader
 * @param priority the requested priority
 * @param labels the labels of the request, such as host and pid
 */
public record Candidate(long session, String value, int priority, Map<String, String> labels) {}
