/**
 * The messages of the protocol, and their protobuf encoding. The package is not for applications.
 *
 * <p>The build generates a class for each message that the client uses: see src/generator. A generated class has only typed accessors
 * and a table of its fields, which {@link Encoder} and {@link Decoder} follow. The protobuf runtimes are no alternative, because they
 * call sun.misc.Unsafe.
 */
package io.github.conchlock.conch.internal.api;
